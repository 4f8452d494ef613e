// An OpenID Connect provider for one test, on loopback: `node oidc_provider.mjs FOLDER PORT`, where `npm install` has put `oidc-provider` into
// FOLDER. Whoever comes is logged in as alice at once, and agrees to everything.
import { pathToFileURL } from 'node:url';

const [folder, port] = process.argv.slice(2);
const { Provider } = await import(pathToFileURL(`${folder}/node_modules/oidc-provider/lib/index.js`));
const issuer = `http://127.0.0.1:${port}`;
const claims = { email: 'alice@example.com', groups: ['dev', 'ops'] };

const provider = new Provider(issuer, {
  clients: [{
    client_id: 'coffer',
    client_secret: 'secret-of-the-client',
    application_type: 'native',
    // The port of a loopback address can differ.
    redirect_uris: ['http://localhost:8250/oidc/callback', 'http://127.0.0.1/ui/vault/auth/oidc/oidc/callback'],
    response_types: ['code'],
  }],
  claims: { openid: ['sub'], email: ['email'], groups: ['groups'] },
  features: { devInteractions: { enabled: false } },
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, ...claims }) }),
  interactions: { url: (_, interaction) => `/login/${interaction.uid}` },
  loadExistingGrant: async (ctx) => {
    const grant = new ctx.oidc.provider.Grant({ clientId: ctx.oidc.client.clientId, accountId: ctx.oidc.session.accountId });
    grant.addOIDCScope('openid email groups');
    await grant.save();
    return grant;
  },
  pkce: { required: () => true },
});

provider.use(async (ctx, next) => {
  if (!ctx.path.startsWith('/login/')) return next();
  await provider.interactionFinished(ctx.req, ctx.res, { login: { accountId: 'alice' }, consent: {} });
  ctx.respond = false;
});

provider.listen(Number(port), '127.0.0.1');
