//! Functions of the agent's templates: those of consul-template that need a server, a file or the clock, and those that print JSON and YAML.

use serde_json::Value;

use coffer_cli::{json, yaml};
use coffer_template::bytes::bytes_of;
use coffer_template::functions::{builtin, bytes, data, math, sprig, strings, text};
use coffer_template::{ANY, Dialect, Function, Limits, Template};
use coffer_types::text::glob;

/// Dialect of the agent's templates: the functions of consul-template and sprig.
pub static DIALECT: Dialect = Dialect {
    functions: &[EXTERNAL, FORMATS, builtin::TABLE, strings::TABLE, data::TABLE, math::TABLE],
    sprig: &[
        SPRIG,
        sprig::TABLE,
        sprig::collections::TABLE,
        sprig::encodings::TABLE,
        sprig::locations::TABLE,
        sprig::numbers::TABLE,
        sprig::patterns::TABLE,
        sprig::words::TABLE,
    ],
    has_scratch: true,
    why_missing: |name| UNSUPPORTED.iter().find(|(names, _)| names.split(' ').any(|other| other == name)).map(|(_, reason)| *reason),
    limits: Limits { template_bytes: 4 * 1024 * 1024, output_bytes: 16 * 1024 * 1024, steps: 1_000_000 },
};

const EXTERNAL: &[Function] = &[
    Function { name: "secret", takes: (1, ANY), run: |host, given| host.call("secret", given) },
    Function { name: "secrets", takes: (1, 1), run: |host, given| host.call("secrets", given) },
    Function { name: "pkiCert", takes: (1, ANY), run: |host, given| host.call("pkiCert", given) },
    Function { name: "file", takes: (1, 1), run: |host, given| host.call("file", given) },
    Function { name: "writeToFile", takes: (5, 6), run: |host, given| host.call("writeToFile", given) },
    Function { name: "env", takes: (1, 1), run: |host, given| Ok(non_null(host.call("env", given)?)) },
    Function {
        name: "mustEnv",
        takes: (1, 1),
        run: |host, given| {
            Some(host.call("env", given)?).filter(|value| !value.is_null()).ok_or_else(|| "the variable is not set".to_owned())
        },
    },
    Function {
        name: "envOrDefault",
        takes: (2, 2),
        run: |host, given| {
            let value = non_null(host.call("env", &given[..1])?);
            Ok(if value == "" { given[1].clone() } else { value })
        },
    },
    Function { name: "timestamp", takes: (0, 1), run: |host, given| host.call("timestamp", given) },
    Function { name: "sockaddr", takes: (1, ANY), run: |host, given| host.call("sockaddr", given) },
];

const FORMATS: &[Function] = &[
    Function { name: "toJSON", takes: (1, 1), run: |_, given| Ok(escaped_json(&json::sorted(&given[0]).to_string()).into()) },
    Function { name: "toJSONPretty", takes: (1, 1), run: |_, given| Ok(escaped_json(&json::pretty(&json::sorted(&given[0]))).into()) },
    Function { name: "toUnescapedJSON", takes: (1, 1), run: |_, given| Ok(in_utf8(&json::sorted(&given[0]).to_string()).into()) },
    Function { name: "toUnescapedJSONPretty", takes: (1, 1), run: |_, given| Ok(in_utf8(&json::pretty(&json::sorted(&given[0]))).into()) },
    Function { name: "toYAML", takes: (1, 1), run: |_, given| Ok(in_utf8(&yaml::document(&given[0])).into()) },
];

const SPRIG: &[Function] = &[
    Function { name: "toJson", takes: (1, 1), run: |_, given| Ok(escaped_json(&json::sorted(&given[0]).to_string()).into()) },
    Function { name: "toPrettyJson", takes: (1, 1), run: |_, given| Ok(escaped_json(&json::pretty(&json::sorted(&given[0]))).into()) },
    Function { name: "toRawJson", takes: (1, 1), run: |_, given| Ok(in_utf8(&json::sorted(&given[0]).to_string()).into()) },
    Function { name: "bcrypt", takes: (1, 1), run: |_, given| password_hash(&given[0]).map(Value::from) },
    Function {
        name: "htpasswd",
        takes: (2, 2),
        run: |_, given| match text(&given[0])? {
            user if user.contains([':', '\n']) => Err("the user name contains a colon or a line end".to_owned()),
            user => Ok(format!("{user}:{}", password_hash(&given[1])?).into()),
        },
    },
];

/// Functions of Vault's agent that are refused, and the reasons.
const UNSUPPORTED: &[(&str, &str)] = &[
    (
        "key keyExists keyExistsGet keyOrDefault ls safeLs tree safeTree explode service services exportedServices node nodes connect \
         caLeaf caRoots datacenters byKey byTag byMeta byPort partitions peerings nomadService nomadServices nomadVar nomadVarList \
         nomadVarListSafe nomadVarExists",
        "needs Consul or Nomad, which this agent doesn't support",
    ),
    ("plugin", "is not supported: templates run no programs. Use exec"),
    ("spew_dump spew_printf spew_sdump spew_sprintf", "is not supported: use toJSONPretty"),
    ("call", "is not supported: no value is a function"),
    (
        "sprig_genPrivateKey sprig_genCA sprig_genCAWithKey sprig_genSelfSignedCert sprig_genSelfSignedCertWithKey sprig_genSignedCert \
         sprig_genSignedCertWithKey sprig_buildCustomCert",
        "is not supported: use pkiCert",
    ),
    ("sprig_encryptAES sprig_decryptAES sprig_derivePassword", "is not supported: use the engine transit"),
    ("sprig_randInt sprig_shuffle", "is not supported: the file would change at each rendering"),
    (
        "sprig_ago sprig_toDate sprig_mustToDate sprig_mustDateModify sprig_must_date_modify sprig_unixEpoch sprig_durationRound",
        "is not supported: templates have no values for times. Use timestamp",
    ),
    ("sprig_semver sprig_semverCompare", "is not supported: templates have no values for versions"),
    ("sprig_abbrevboth", "is not supported: use sprig_abbrev and sprig_substr"),
];

/// Returns a function of the template that a pattern of `function_denylist` matches. Go's own functions are always allowed.
pub fn first_denied<'t>(template: &'t Template, patterns: &[String]) -> Option<&'t str> {
    let is_builtin = |name: &str| matches!(name, "and" | "or") || builtin::TABLE.iter().any(|function| function.name == name);
    template.functions().find(|name| !is_builtin(name) && patterns.iter().any(|pattern| glob(pattern, name)))
}

/// Hashes with the cost and the version that sprig uses.
fn password_hash(password: &Value) -> Result<String, String> {
    let hash = bcrypt::non_truncating_hash_with_result(bytes(password)?, 10).map_err(|_| "needs a password of less than 72 bytes")?;
    Ok(hash.format_for_version(bcrypt::Version::TwoA))
}

fn non_null(value: Value) -> Value {
    if value.is_null() { "".into() } else { value }
}

/// JSON and YAML are UTF-8: other bytes are replaced, as Go does.
fn in_utf8(text: &str) -> String {
    String::from_utf8_lossy(&bytes_of(text)).into_owned()
}

/// JSON as Go writes it, so that it can be part of a web page: with these characters escaped.
fn escaped_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for c in in_utf8(json).chars() {
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out
}
