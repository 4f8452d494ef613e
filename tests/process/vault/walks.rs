//! Differential testing: seeded random walks send the same requests to Coffer and to a real Vault, and compare the responses.
//!
//! Reading order: `grammar` (requests), `facts` (what is compared), `intended` (known differences), `walker` (one walk), `shrink`,
//! `coverage`.
//! `tests/walks/README.md` describes the input files.

mod coverage;
mod documents;
mod facts;
mod grammar;
mod intended;
mod provider;
mod services;
mod shrink;
mod timeline;
mod tls_listener;
mod walker;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;
use std::{env, fs};

use grammar::{Grammar, Step};
use intended::IntendedDifferences;
use services::Services;
use walker::{Difference, Walk, Walker};

const STEPS: usize = 600;

fn read_input(name: &str) -> String {
    fs::read_to_string(coffer_testkit::checkout().join(format!("tests/walks/{name}.txt"))).unwrap()
}

fn read_grammar(name: &str) -> Grammar {
    Grammar::parse(&[read_input("common"), read_input(name)].concat())
}

fn seeds() -> RangeInclusive<u64> {
    let text = env::var("WALK_SEEDS").unwrap_or_else(|_| "3..4".to_owned());
    let (first, last) = text.split_once("..").unwrap_or((&text, &text));
    let [first, last] = [first, last].map(|seed| seed.parse().expect("WALK_SEEDS is a seed, or a range such as 1..20"));
    assert!(first <= last, "WALK_SEEDS is an empty range");
    first..=last
}

/// Returns a short walk with the difference. `None` if it doesn't recur: Vault revokes in the background, and iterates maps randomly.
fn reproduce(walker: &Walker<'_>, steps: &[Step], difference: &Difference) -> Option<Walk> {
    let replay = |steps: &[Step]| Some(walker.run(steps)).filter(|walk| walk.differences.iter().any(|other| other.kind == difference.kind));
    shrink::minimize(steps[..=difference.step].to_vec(), replay)
}

fn check(name: &str) {
    let grammar = read_grammar(name);
    let intended = IntendedDifferences::parse(&read_input("differences"));
    let services = Services::start(&grammar.services);
    let walker = Walker { grammar: &grammar, intended: &intended, services: &services };
    let is_survey = env::var_os("WALK_SURVEY").is_some();
    let mut kinds = BTreeSet::new();
    let (mut requests, mut successes) = (0, 0);
    let mut accepted = Vec::new();
    for seed in seeds() {
        let mut steps = grammar.generate(seed, STEPS);
        if seed.is_multiple_of(4) {
            steps.insert(STEPS / 2, Step::MoveIn);
        }
        let walk = walker.run(&steps);
        requests += walk.requests;
        successes += walk.successes;
        accepted.extend_from_slice(&walk.accepted);
        let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("walk-{name}-{seed}.txt"));
        for difference in &walk.differences {
            if is_survey {
                fs::write(&file, &walk.transcript).unwrap();
                if kinds.insert(difference.kind.clone()) {
                    println!("{name}, seed {seed}: {difference}");
                }
            } else if let Some(short) = reproduce(&walker, &steps, difference) {
                fs::write(&file, &short.transcript).unwrap();
                panic!("{name}, seed {seed}: {difference}\n{}\nThe transcript is in {}", short.transcript, file.display());
            } else {
                println!("{name}, seed {seed}, not reproducible: {difference}");
            }
        }
    }
    coverage::save(name, &accepted);
    println!("{name}: {requests} requests, {successes} succeeded, {} new kinds of difference", kinds.len());
    assert!(kinds.is_empty(), "the transcripts are in {}", env!("CARGO_TARGET_TMPDIR"));
    assert!(successes * 5 > requests, "too few requests succeed to compare their effects");
}

mod beside_vault {
    macro_rules! walks {
        ($($name:ident),*) => {$(
            #[test]
            fn $name() {
                crate::vault::walks::check(stringify!($name));
            }
        )*};
    }

    walks!(
        approle,
        approle_settings,
        auth_settings,
        identity,
        identity_tokens,
        leases,
        mfa,
        jwt,
        kv,
        mounts,
        oidc,
        oidc_provider,
        pki,
        pki_fields,
        pki_imports,
        pki_issuers,
        pki_keys,
        pki_upkeep,
        policies,
        settings,
        ssh,
        ssh_templates,
        system,
        tokens,
        totp,
        transit,
        transit_fields,
        transit_imports,
        userpass
    );

    mod consul {
        walks!(consul);
    }

    mod freeradius {
        walks!(radius);
    }

    mod kubernetes {
        walks!(kubernetes);
    }

    mod nomad {
        walks!(nomad);
    }

    mod openssl {
        walks!(cert, cert_revocation);
    }

    mod postgres {
        walks!(database, database_rotation);
    }

    mod rabbitmq {
        walks!(rabbitmq);
    }

    mod slapd {
        walks!(ldap, ldap_connections, ldap_filters, ldap_secrets);

        mod kerberos {
            walks!(kerberos);
        }
    }
}
