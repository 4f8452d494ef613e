// Mocks that replace the suite's containers: a Kubernetes API that accepts every service account token, and an OpenID Connect provider that
// accepts every login. Prints its port and exits when its standard input closes.
import { createServer } from 'node:http';
import { createHash, generateKeyPairSync, randomUUID, sign } from 'node:crypto';

const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const keys = [{ ...publicKey.export({ format: 'jwk' }), kid: 'one', alg: 'RS256', use: 'sig' }];
const codes = new Map();
const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');

function idToken(issuer, login) {
  const now = Math.floor(Date.now() / 1000);
  const claims = { iss: issuer, sub: login.username, aud: login.client_id, nonce: login.nonce, iat: now, nbf: now, exp: now + 600 };
  const payload = `${encode({ alg: 'RS256', typ: 'JWT', kid: 'one' })}.${encode(claims)}`;
  return `${payload}.${sign('sha256', Buffer.from(payload), privateKey).toString('base64url')}`;
}

const review = {
  apiVersion: 'authentication.k8s.io/v1',
  kind: 'TokenReview',
  status: {
    authenticated: true,
    user: { uid: 'd77f89bc-9055-11e7-a068-0800276d99bf', username: 'system:serviceaccount:default:vault-auth' },
    audiences: ['vaultrs-test'],
  },
};

const server = createServer(async (request, response) => {
  const url = new URL(request.url, `http://${request.headers.host}`);
  let body = '';
  for await (const chunk of request) body += chunk;
  const form = Object.fromEntries(new URLSearchParams(body));
  const issuer = `${url.origin}/default`;
  const respond = (status, value) => {
    response.writeHead(status, { 'Content-Type': 'application/json' });
    response.end(JSON.stringify(value));
  };
  switch (url.pathname) {
    case '/apis/authentication.k8s.io/v1/tokenreviews': return respond(201, review);
    case '/default/.well-known/openid-configuration':
      return respond(200, {
        issuer,
        authorization_endpoint: `${issuer}/authorize`,
        token_endpoint: `${issuer}/token`,
        jwks_uri: `${issuer}/jwks`,
        response_types_supported: ['code'],
        subject_types_supported: ['public'],
        id_token_signing_alg_values_supported: ['RS256'],
      });
    case '/default/jwks': return respond(200, { keys });
    case '/default/authorize': {
      const login = { ...Object.fromEntries(url.searchParams), ...form };
      const code = randomUUID();
      codes.set(code, login);
      const callback = new URL(login.redirect_uri);
      callback.searchParams.set('code', code);
      callback.searchParams.set('state', login.state);
      response.writeHead(302, { Location: callback.href });
      return response.end();
    }
    case '/default/token': {
      const login = codes.get(form.code);
      codes.delete(form.code);
      const challenge = createHash('sha256').update(form.code_verifier ?? '').digest('base64url');
      if (!login || (login.code_challenge && login.code_challenge !== challenge)) return respond(400, { error: 'invalid_grant' });
      return respond(200, { access_token: randomUUID(), token_type: 'Bearer', expires_in: 600, id_token: idToken(issuer, login) });
    }
    default: return respond(404, {});
  }
});

server.listen(0, '127.0.0.1', () => console.log(server.address().port));
process.stdin.resume().on('end', () => process.exit(0));
