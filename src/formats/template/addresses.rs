//! Templates for addresses of this machine, as go-sockaddr has them: `{{ GetPrivateIP }}`, `{{ GetInterfaceIP "eth0" }}`,
//! `{{ GetAllInterfaces | include "network" "10.0.0.0/8" | attr "address" }}`.
//!
//! Not here: reading the interfaces (`config_file::address`).

use std::cmp::Ordering;
use std::net::IpAddr;

use regex::Regex;
use serde_json::{Value, json};

use super::functions::{Function, amount, builtin, list, text};
use super::{Dialect, Host, Limits};
use coffer_types::Cidr;

/// The functions of these templates.
pub static DIALECT: Dialect = Dialect {
    functions: &[TABLE, builtin::TABLE],
    sprig: &[],
    has_scratch: false,
    why_missing: |name| (name == "math").then_some("not supported"),
    limits: Limits { template_bytes: 4096, output_bytes: 64 * 1024, steps: 20_000 },
};

const TABLE: &[Function] = &[
    Function { name: "GetAllInterfaces", takes: (0, 0), run: |host, _| host.call("GetAllInterfaces", &[]) },
    Function { name: "GetDefaultInterfaces", takes: (0, 0), run: |host, _| with_default_route(host) },
    Function { name: "GetPrivateInterfaces", takes: (0, 0), run: |host, _| forwardable(host, true) },
    Function { name: "GetPublicInterfaces", takes: (0, 0), run: |host, _| forwardable(host, false) },
    Function { name: "GetPrivateIP", takes: (0, 0), run: |host, _| attribute("address", &forwardable(host, true)?) },
    Function { name: "GetPrivateIPs", takes: (0, 0), run: |host, _| join("address", " ", &forwardable(host, true)?) },
    Function { name: "GetPublicIP", takes: (0, 0), run: |host, _| attribute("address", &forwardable(host, false)?) },
    Function { name: "GetPublicIPs", takes: (0, 0), run: |host, _| join("address", " ", &forwardable(host, false)?) },
    Function { name: "GetInterfaceIP", takes: (1, 1), run: |host, args| attribute("address", &of_interface(host, &args[0])?) },
    Function { name: "GetInterfaceIPs", takes: (1, 1), run: |host, args| join("address", " ", &of_interface(host, &args[0])?) },
    Function { name: "include", takes: (3, 3), run: |_, args| filter(&text(&args[0])?, &text(&args[1])?, &args[2], true) },
    Function { name: "exclude", takes: (3, 3), run: |_, args| filter(&text(&args[0])?, &text(&args[1])?, &args[2], false) },
    Function { name: "sort", takes: (2, 2), run: |_, args| sort(&text(&args[0])?, &args[1]) },
    Function { name: "unique", takes: (2, 2), run: unique },
    Function { name: "limit", takes: (2, 2), run: |_, args| Ok(list(&args[1])?.iter().take(amount(&args[0])?).cloned().collect()) },
    Function { name: "offset", takes: (2, 2), run: |_, args| Ok(list(&args[1])?.iter().skip(amount(&args[0])?).cloned().collect()) },
    Function { name: "attr", takes: (2, 2), run: |_, args| attribute(&text(&args[0])?, &args[1]) },
    Function { name: "join", takes: (3, 3), run: |_, args| join(&text(&args[0])?, &text(&args[1])?, &args[2]) },
];

/// Networks of RFC 6890 and its like, by the number of the RFC.
const RFCS: &[(&str, &[&str])] = &[
    ("1918", &["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"]),
    ("3927", &["169.254.0.0/16"]),
    ("4193", &["fc00::/7"]),
    ("6598", &["100.64.0.0/10"]),
    (
        "6890",
        &[
            "0.0.0.0/8",
            "10.0.0.0/8",
            "100.64.0.0/10",
            "127.0.0.0/8",
            "169.254.0.0/16",
            "172.16.0.0/12",
            "192.0.0.0/24",
            "192.0.2.0/24",
            "192.88.99.0/24",
            "192.168.0.0/16",
            "198.18.0.0/15",
            "198.51.100.0/24",
            "203.0.113.0/24",
            "240.0.0.0/4",
            "::/127",
            "64:ff9b::/96",
            "100::/64",
            "2001::/23",
            "2001:db8::/32",
            "2002::/16",
            "fc00::/7",
            "fe80::/10",
        ],
    ),
];

/// An address of an interface, as [`Host::call`] returns it for `GetAllInterfaces`.
#[derive(Clone, Debug)]
pub struct InterfaceAddress {
    /// The interface: `eth0`.
    pub name: String,
    /// The address.
    pub address: IpAddr,
    /// The length of the network's prefix, in bits.
    pub prefix: u32,
    /// `up`, `broadcast`, `loopback`, `multicast`, `point-to-point`.
    pub flags: Vec<&'static str>,
    /// Whether the interface has the default route.
    pub is_default: bool,
}

impl From<InterfaceAddress> for Value {
    fn from(of: InterfaceAddress) -> Self {
        json!({"name": of.name, "address": of.address, "prefix": of.prefix, "flags": of.flags, "default": of.is_default})
    }
}

fn address_of(interface: &Value) -> Result<IpAddr, String> {
    interface["address"].as_str().and_then(|address| address.parse().ok()).ok_or_else(|| "needs a list of interfaces".to_owned())
}

fn with_default_route(host: &mut dyn Host) -> Result<Value, String> {
    let all = host.call("GetAllInterfaces", &[])?;
    Ok(list(&all)?.iter().filter(|interface| interface["default"] == true).cloned().collect())
}

/// Returns addresses that other machines can reach, those of the default route first.
fn forwardable(host: &mut dyn Host, is_private: bool) -> Result<Value, String> {
    let all = host.call("GetAllInterfaces", &[])?;
    let up = filter("flags", "up", &filter("flags", "forwardable", &all, true)?, true)?;
    filter("rfc", "6890", &sort("default,type,size", &up)?, is_private)
}

fn of_interface(host: &mut dyn Host, name: &Value) -> Result<Value, String> {
    let (all, name) = (host.call("GetAllInterfaces", &[])?, text(name)?);
    let named: Value = list(&all)?.iter().filter(|interface| interface["name"] == *name).cloned().collect();
    sort("type,size", &filter("flags", "forwardable", &named, true)?)
}

fn filter(selector: &str, expected: &str, interfaces: &Value, includes: bool) -> Result<Value, String> {
    let matches = matcher(&selector.to_lowercase(), expected)?;
    let mut selected = Vec::new();
    for interface in list(interfaces)? {
        if matches(interface, address_of(interface)?) == includes {
            selected.push(interface.clone());
        }
    }
    Ok(selected.into())
}

type Matcher = Box<dyn Fn(&Value, IpAddr) -> bool>;

fn matcher(selector: &str, expected: &str) -> Result<Matcher, String> {
    let any_of = || expected.to_lowercase().split('|').map(str::to_owned).collect::<Vec<_>>();
    let pattern = || Regex::new(expected).map_err(|_| format!("invalid regular expression {expected:?}"));
    let networks =
        |texts: &[&str]| texts.iter().map(|text| text.parse::<Cidr>().map_err(|error| error.to_string())).collect::<Result<Vec<_>, _>>();
    Ok(match selector {
        "name" => {
            let pattern = pattern()?;
            Box::new(move |interface, _| interface["name"].as_str().is_some_and(|name| pattern.is_match(name)))
        }
        "address" => {
            let pattern = pattern()?;
            Box::new(move |_, address| pattern.is_match(&address.to_string()))
        }
        "network" => {
            let networks = networks(&expected.split('|').collect::<Vec<_>>())?;
            Box::new(move |_, address| networks.iter().any(|network| network.contains(address)))
        }
        "rfc" | "rfcs" => {
            let mut all = Vec::new();
            for number in expected.split('|') {
                let (_, texts) = RFCS.iter().find(|(known, _)| *known == number).ok_or_else(|| format!("RFC {number} is not supported"))?;
                all.extend(networks(texts)?);
            }
            Box::new(move |_, address| all.iter().any(|network| network.contains(address)))
        }
        "size" => {
            let size: u64 = expected.parse().map_err(|_| "size must be a prefix length, such as 24".to_owned())?;
            Box::new(move |interface, _| interface["prefix"] == size)
        }
        "type" => {
            let types = any_of();
            if let Some(unknown) = types.iter().find(|name| !["ip", "ipv4", "ipv6"].contains(&name.as_str())) {
                return Err(format!("type must be ip, ipv4 or ipv6, not {unknown:?}"));
            }
            Box::new(move |_, address| types.iter().any(|name| name == "ip" || (name == "ipv4") == address.is_ipv4()))
        }
        "flag" | "flags" => {
            let flags = any_of();
            if let Some(unknown) = flags.iter().find(|flag| !FLAGS.contains(&flag.as_str())) {
                return Err(format!("the flag {unknown:?} is not supported"));
            }
            Box::new(move |interface, address| flags.iter().all(|flag| has_flag(interface, address, flag)))
        }
        other => return Err(format!("interfaces cannot be selected by {other:?}")),
    })
}

const FLAGS: [&str; 9] =
    ["up", "down", "broadcast", "multicast", "point-to-point", "loopback", "forwardable", "global unicast", "link-local unicast"];

fn has_flag(interface: &Value, address: IpAddr, flag: &str) -> bool {
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let is_set = |flag: &str| interface["flags"].as_array().is_some_and(|flags| flags.iter().any(|set| set == flag));
    let is_unicast = !address.is_multicast() && !address.is_unspecified() && !address.is_loopback() && !is_link_local;
    match flag {
        "forwardable" | "global unicast" => is_unicast,
        "link-local unicast" => is_link_local,
        "loopback" => address.is_loopback(),
        "down" => !is_set("up"),
        flag => is_set(flag),
    }
}

/// Sorts by several attributes, the first one first; `-` in front reverses one.
fn sort(selectors: &str, interfaces: &Value) -> Result<Value, String> {
    let mut interfaces = list(interfaces)?.to_vec();
    for interface in &interfaces {
        address_of(interface)?;
    }
    // A stable sort by the last attribute, then by the one before it, and so on.
    for selector in selectors.to_lowercase().split(',').rev() {
        let selector = selector.trim();
        let (is_reversed, name) = selector.strip_prefix('-').map_or((false, selector.trim_start_matches('+')), |name| (true, name));
        let compare: fn(&Value, &Value) -> Ordering = match name {
            "address" => |a, b| address_of(a).cmp(&address_of(b)),
            "default" => |a, b| b["default"].as_bool().cmp(&a["default"].as_bool()),
            "name" => |a, b| a["name"].as_str().cmp(&b["name"].as_str()),
            "size" => |a, b| a["prefix"].as_u64().cmp(&b["prefix"].as_u64()),
            "type" => |a, b| address_of(a).map(|a| a.is_ipv6()).cmp(&address_of(b).map(|b| b.is_ipv6())),
            "private" => |a, b| is_public(a).cmp(&is_public(b)),
            _ => return Err(format!("interfaces cannot be sorted by {name:?}")),
        };
        interfaces.sort_by(|a, b| if is_reversed { compare(b, a) } else { compare(a, b) });
    }
    Ok(interfaces.into())
}

fn is_public(interface: &Value) -> bool {
    filter("rfc", "6890", &Value::Array(vec![interface.clone()]), false).is_ok_and(|public| public != json!([]))
}

fn unique(_: &mut dyn Host, args: &[Value]) -> Result<Value, String> {
    let field = text(&args[0])?.to_lowercase();
    if !["address", "name"].contains(&field.as_str()) {
        return Err("unique needs address or name".to_owned());
    }
    let mut selected: Vec<Value> = Vec::new();
    for interface in list(&args[1])? {
        if selected.iter().all(|other| other[&field] != interface[&field]) {
            selected.push(interface.clone());
        }
    }
    Ok(selected.into())
}

/// An attribute of one interface, or of the first of a list.
fn attribute(name: &str, interfaces: &Value) -> Result<Value, String> {
    let interface = match interfaces {
        Value::Array(several) => match several.first() {
            Some(first) => first,
            None => return Ok("".into()),
        },
        one => one,
    };
    let address = address_of(interface)?;
    let flags = || interface["flags"].as_array().into_iter().flatten().filter_map(Value::as_str).collect::<Vec<_>>().join("|");
    Ok(match name.to_lowercase().as_str() {
        "address" | "host" => address.to_string().into(),
        "name" => interface["name"].clone(),
        "type" => if address.is_ipv4() { "IPv4" } else { "IPv6" }.into(),
        "string" => format!("{address}/{}", interface["prefix"]).into(),
        "mask_bits" => interface["prefix"].to_string().into(),
        "flags" => flags().into(),
        other => return Err(format!("the attribute {other:?} is not supported")),
    })
}

fn join(name: &str, separator: &str, interfaces: &Value) -> Result<Value, String> {
    let of = |interface: &Value| attribute(name, interface).and_then(|value| text(&value));
    let parts: Vec<String> = list(interfaces)?.iter().map(of).collect::<Result<_, _>>()?;
    Ok(parts.join(separator).into())
}
