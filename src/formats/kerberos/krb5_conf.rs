//! Reads the addresses of a realm's key distribution centers from `krb5.conf`, in the format of MIT Kerberos. Pure.

const DEFAULT_PORT: u16 = 88;

/// Returns the values of `kdc` for a realm, each with a port.
pub(crate) fn kdc_addresses(text: &str, realm: &str) -> Vec<String> {
    let (mut path, mut addresses) = (Vec::new(), Vec::new());
    for line in text.lines().map(|line| line.split(['#', ';']).next().unwrap_or_default().trim()) {
        if let Some(section) = line.strip_prefix('[') {
            path = vec![section.trim_end_matches([']', '*'])];
        } else if line.starts_with('}') {
            path.pop();
        } else if let Some((name, value)) = line.split_once('=') {
            match (name.trim(), value.trim()) {
                (name, "{") => path.push(name),
                ("kdc", value) if path == ["realms", realm] => addresses.extend(value.split_whitespace().map(with_port)),
                _ => {}
            }
        }
    }
    addresses
}

fn with_port(address: &str) -> String {
    let address = address.trim_start_matches("tcp/").trim_end_matches('*');
    if address.contains(':') && !address.ends_with(']') { address.to_owned() } else { format!("{address}:{DEFAULT_PORT}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_addresses_of_the_realm_are_returned() {
        let text = "includedir /etc/krb5.conf.d\n[logging]\n kdc = FILE:/log\n[realms]\n A.ORG = {\n  kdc = one # first\n  ; kdc = old\n  \
                    names = {\n   kdc = nested\n  }\n  kdc=tcp/two:750\n  kdc = [::1]\n }\n B.ORG = {\n  kdc = other\n }\n}\n}";
        assert_eq!(kdc_addresses(text, "A.ORG"), ["one:88", "two:750", "[::1]:88"]);
        assert!(kdc_addresses(text, "a.org").is_empty());
    }
}
