//! `pki issue` and `pki reissue`: create an intermediate authority in one mount, signed by an issuer of another.

use serde_json::{Map, Value};
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509Certificate};
use x509_parser::public_key::PublicKey;

use crate::args::Flag;
use crate::call::ApiCall;
use crate::client::Client;
use crate::command::{Command, OutputKind};
use crate::failure::{Failure, Outcome};
use crate::invocation::{Invocation, members_of};
use coffer_types::pem;

const FLAGS: &[Flag] = &[
    Flag::text("type", "Key of the new authority: internal, exported, existing or kms. Default: internal."),
    Flag::text("issuer_name", "Name of the new issuer."),
];

pub const COMMANDS: &[Command] = &[
    Command {
        name: "pki issue",
        summary: "Create an intermediate authority that another mount signs",
        arguments: "PARENT CHILD_MOUNT K=V...",
        examples: &["pki issue -issuer_name=web pki/issuer/default pki_int common_name=\"Web CA\" ttl=43800h"],
        flags: FLAGS,
        prints: OutputKind::Field,
        run: issue,
    },
    Command {
        name: "pki reissue",
        summary: "Create an intermediate authority like an existing one",
        arguments: "PARENT TEMPLATE CHILD_MOUNT [K=V...]",
        examples: &["pki reissue pki/issuer/default pki_int/issuer/web pki_int ttl=43800h"],
        flags: FLAGS,
        prints: OutputKind::Field,
        run: reissue,
    },
];

fn issue(run: &mut Invocation) -> Outcome {
    if run.parsed.args.len() < 3 {
        return Err(Failure::local("Not enough arguments (expected parent issuer, child mount and at least one option)"));
    }
    let (parent, child, options) = (run.path(0), run.path(1), run.data_after(2)?);
    create(run, &parent, &child, options)
}

fn reissue(run: &mut Invocation) -> Outcome {
    if run.parsed.args.len() < 3 {
        return Err(Failure::local("Not enough arguments (expected parent issuer, template issuer and child mount)"));
    }
    let (parent, template, child) = (run.path(0), run.path(1), run.path(2));
    let issuer = call(&run.client()?, &ApiCall::get(&template), "Failed to read the template")?;
    let invalid = |error: String| Failure::local(format!("{template} has no valid certificate: {error}"));
    let block = pem::first_block(issuer.get("certificate").and_then(Value::as_str).unwrap_or_default().as_bytes());
    let der = block.map_err(|error| invalid(error.to_string()))?.der;
    let (_, cert) = X509Certificate::from_der(&der).map_err(|error| invalid(error.to_string()))?;
    let mut options = options_of(&cert);
    options.extend(run.data_after(3)?);
    create(run, &parent, &child, options)
}

/// Generates a key in `child`, has `parent` sign it, and imports the certificate.
fn create(run: &mut Invocation, parent: &str, child: &str, options: Map<String, Value>) -> Outcome {
    let client = run.client()?;
    let kind = run.text("type").unwrap_or("internal").to_owned();
    let generate = ApiCall::put(format!("{child}/intermediate/generate/{kind}"), Value::Object(options.clone()));
    let request = call(&client, &generate, &format!("Failed to generate a key in {child}"))?;
    let mut sign = options;
    sign.insert("csr".to_owned(), request.get("csr").cloned().unwrap_or_default());
    let signed =
        call(&client, &ApiCall::put(format!("{parent}/sign-intermediate"), Value::Object(sign)), "Failed to sign the certificate")?;
    let chain = signed.get("ca_chain").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str);
    let mut bundle = vec![signed.get("certificate").and_then(Value::as_str).unwrap_or_default()];
    bundle.extend(chain.filter(|cert| !cert.trim().is_empty()));
    bundle.dedup();
    let import = ApiCall::put(format!("{child}/issuers/import/cert"), serde_json::json!({ "pem_bundle": bundle.join("\n") }));
    let imported = call(&client, &import, &format!("Failed to import the certificate into {child}"))?;
    // Only the new authority has a key in this mount.
    let key = request.get("key_id").and_then(Value::as_str).unwrap_or_default();
    let issuers = imported.get("mapping").and_then(Value::as_object);
    let issuer = issuers.into_iter().flatten().find(|(_, of)| !key.is_empty() && of.as_str() == Some(key)).map(|(id, _)| id.clone());
    let issuer = issuer.ok_or_else(|| Failure::remote(format!("{child} returned no issuer for the key {key:?}")))?;
    let path = format!("{child}/issuer/{issuer}");
    if let Some(name) = run.text("issuer_name") {
        let name = ApiCall::patch(&path, serde_json::json!({ "issuer_name": name }));
        call(&client, &name, &format!("Failed to name the issuer {issuer}"))?;
    }
    let created = client.envelope(&ApiCall::get(&path).unwrapped()).map_err(|error| error.during("Failed to read the new issuer"))?;
    let mut created = created.unwrap_or_default();
    // An exported key is returned once.
    if let (Some(Value::Object(data)), Some(private)) = (created.get_mut("data"), request.get("private_key")) {
        data.insert("private_key".to_owned(), private.clone());
    }
    run.show_secret(&created)
}

fn call(client: &Client, call: &ApiCall, doing: &str) -> Result<Map<String, Value>, Failure> {
    let response = client.envelope(&call.clone().unwrapped()).map_err(|error| error.during(doing))?;
    Ok(members_of(&response.unwrap_or_default()))
}

/// Returns the options that create an authority like `cert`.
fn options_of(cert: &X509Certificate<'_>) -> Map<String, Value> {
    let mut options = Map::new();
    let mut set = |name: &str, values: Vec<String>| {
        if !values.is_empty() {
            options.insert(name.to_owned(), values.join(",").into());
        }
    };
    let subject = cert.subject();
    set("common_name", texts(subject.iter_common_name()));
    set("organization", texts(subject.iter_organization()));
    set("ou", texts(subject.iter_organizational_unit()));
    set("country", texts(subject.iter_country()));
    set("locality", texts(subject.iter_locality()));
    set("province", texts(subject.iter_state_or_province()));
    let validity = cert.validity();
    set("ttl", vec![format!("{}s", validity.not_after.timestamp() - validity.not_before.timestamp())]);
    for extension in cert.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(constraints) => {
                set("max_path_length", constraints.path_len_constraint.iter().map(u32::to_string).collect());
            }
            ParsedExtension::SubjectAlternativeName(names) => {
                let of = |pick: fn(&GeneralName<'_>) -> Option<String>| names.general_names.iter().filter_map(pick).collect();
                set(
                    "alt_names",
                    of(|name| match name {
                        GeneralName::DNSName(name) | GeneralName::RFC822Name(name) => Some((*name).to_owned()),
                        _ => None,
                    }),
                );
                set("uri_sans", of(|name| if let GeneralName::URI(uri) = name { Some((*uri).to_owned()) } else { None }));
            }
            _ => {}
        }
    }
    let key = match cert.public_key().parsed() {
        // With the first byte, which is zero for positive numbers.
        Ok(PublicKey::RSA(key)) => Some(("rsa", key.key_size())),
        Ok(PublicKey::EC(point)) => Some(("ec", point.key_size())),
        _ if cert.public_key().algorithm.algorithm.to_id_string() == "1.3.101.112" => Some(("ed25519", 0)),
        _ => None,
    };
    if let Some((kind, bits)) = key {
        set("key_type", vec![kind.to_owned()]);
        set("key_bits", vec![bits.to_string()]);
    }
    options
}

fn texts<'a>(attributes: impl Iterator<Item = &'a x509_parser::x509::AttributeTypeAndValue<'a>>) -> Vec<String> {
    attributes.filter_map(|attribute| attribute.as_str().ok()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_gives_its_subject_and_key() {
        let mut params = rcgen::CertificateParams::new(vec!["ca.example.com".to_owned()]).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(1));
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(rcgen::DnType::CommonName, "Web CA");
        params.distinguished_name.push(rcgen::DnType::OrganizationName, "Example");
        let cert = params.self_signed(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap();
        let options = options_of(&X509Certificate::from_der(cert.der()).unwrap().1);
        for (name, value) in [
            ("common_name", "Web CA"),
            ("organization", "Example"),
            ("alt_names", "ca.example.com"),
            ("max_path_length", "1"),
            ("key_type", "ec"),
            ("key_bits", "256"),
        ] {
            assert_eq!(options[name], value, "{name}");
        }
    }
}
