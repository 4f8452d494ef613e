//! Each function of Vault's agent works, or is refused by name.

use std::collections::BTreeSet;

use super::functions::{DIALECT, first_denied};
use super::template_tests::render;
use coffer_template::{Delimiters, Template};

const GO: &str = "and call eq ge gt html index js le len lt ne not or print printf println slice urlquery";

/// Version 0.41.
const CONSUL_TEMPLATE: &str = "add base64Decode base64Encode base64URLDecode base64URLEncode byKey byMeta byPort byTag caLeaf caRoots connect
    contains containsAll containsAny containsNone containsNotAll datacenters divide env envOrDefault executeTemplate explode explodeMap
    exportedServices file hmacSHA256Hex in indent join key keyExists keyOrDefault loop ls maximum md5sum mergeMap mergeMapWithOverride minimum
    modulo multiply mustEnv node nodes nomadService nomadServices nomadVar nomadVarExists nomadVarList nomadVarListSafe parseBool parseFloat
    parseInt parseJSON parseUint parseYAML partitions peerings pkiCert plugin regexMatch regexReplaceAll replaceAll safeLs safeTree scratch
    secret secrets service services sha256Hex sockaddr spew_dump spew_printf spew_sdump spew_sprintf split splitToMap subtract timestamp toJSON
    toJSONPretty toLower toTOML toTitle toUnescapedJSON toUnescapedJSONPretty toUpper toYAML tree trim trimPrefix trimSpace trimSuffix
    writeToFile";

/// Version 3.3, without the functions that Vault's agent lacks, such as `now` and `env`.
const SPRIG: &str = "abbrev abbrevboth add add1 add1f addf adler32sum ago all any append atoi b32dec b32enc b64dec b64enc base bcrypt biggest
    buildCustomCert camelcase cat ceil chunk clean coalesce compact concat contains decryptAES deepCopy deepEqual default derivePassword dict dig
    dir div divf duration durationRound empty encryptAES ext fail first float64 floor fromJson genCA genCAWithKey genPrivateKey genSelfSignedCert
    genSelfSignedCertWithKey genSignedCert genSignedCertWithKey get has hasKey hasPrefix hasSuffix hello htpasswd indent initial initials int
    int64 isAbs join kebabcase keys kindIs kindOf last list lower max maxf merge mergeOverwrite min minf mod mul mulf mustAppend mustChunk
    mustCompact mustDateModify mustDeepCopy mustFirst mustFromJson mustHas mustInitial mustLast mustMerge mustMergeOverwrite mustPrepend mustPush
    mustRegexFind mustRegexFindAll mustRegexMatch mustRegexReplaceAll mustRegexReplaceAllLiteral mustRegexSplit mustRest mustReverse mustSlice
    mustToDate mustToJson mustToPrettyJson mustToRawJson mustUniq mustWithout must_date_modify nindent nospace omit osBase osClean osDir osExt
    osIsAbs pick pluck plural prepend push quote randInt regexFind regexFindAll regexMatch regexQuoteMeta regexReplaceAll regexReplaceAllLiteral
    regexSplit repeat replace rest reverse round semver semverCompare seq set sha1sum sha256sum sha512sum shuffle slice snakecase sortAlpha split
    splitList splitn squote sub subf substr swapcase ternary title toDate toDecimal toJson toPrettyJson toRawJson toString toStrings trim trimAll
    trimPrefix trimSuffix trimall trunc tuple typeIs typeIsLike typeOf uniq unixEpoch unset until untilStep untitle upper urlJoin urlParse values
    without wrap wrapWith";

/// Functions whose result depends on a server or a machine, or is an error. Other tests call them.
const NOT_RECORDED: &[&str] = &["file", "pkiCert", "secret", "secrets", "sockaddr", "sprig_fail", "writeToFile"];

/// Returns templates, each with the output of Vault's agent.
fn recorded() -> impl Iterator<Item = (String, String)> {
    let calls = include_str!("functions.txt").lines().skip(1).map(|line| line.split_once(" => ").unwrap());
    calls.map(|(call, output)| (format!("{{{{ {call} }}}}"), serde_json::from_str(output).unwrap()))
}

fn parse(text: &str) -> Result<Template, String> {
    Template::parse(text, &Delimiters::default(), &DIALECT).map_err(|error| error.to_string())
}

fn names() -> impl Iterator<Item = String> {
    let sprig = SPRIG.split_whitespace().map(|name| format!("sprig_{name}"));
    GO.split_whitespace().chain(CONSUL_TEMPLATE.split_whitespace()).map(str::to_owned).chain(sprig)
}

#[test]
fn functions_return_what_vault_returns() {
    let results = recorded().map(|(template, expected)| (render(&template, false), template, expected));
    let differences: Vec<_> = results.filter(|(output, _, expected)| output.as_ref() != Ok(expected)).collect();
    assert!(differences.is_empty(), "{differences:?}");
}

#[test]
fn each_function_of_vault_is_recorded_or_refused_by_name() {
    let templates: Vec<Template> = recorded().map(|(template, _)| parse(&template).unwrap()).collect();
    let called: BTreeSet<&str> = templates.iter().flat_map(Template::functions).chain(NOT_RECORDED.iter().copied()).collect();
    for name in names() {
        match parse(&format!("{{{{ {name} }}}}")) {
            Ok(_) => assert!(called.contains(name.as_str()), "functions.txt has no call of {name}"),
            Err(error) => assert!(error.contains(&format!("{name:?}")) && !error.contains("not defined"), "{error}"),
        }
    }
}

#[test]
fn no_arguments_panic_a_function() {
    let values = ["nil", "0", "-9223372036854775807", "9223372036854775807", "\"\"", "\"ü-/%\"", "(list 1)", "(dict \"a\" 1)"];
    // The fake host requires the arguments of its own tests, and hashing passwords is slow.
    for name in names().filter(|name| !matches!(name.as_str(), "secret" | "sprig_bcrypt" | "sprig_htpasswd")) {
        for (first, second) in values.iter().flat_map(|first| values.iter().map(move |second| (first, second))).step_by(3) {
            for arguments in [vec![*first], vec![*first, *second], vec![*first, *second, *first]] {
                let _ = render(&format!("{{{{ {name} {} }}}}", arguments.join(" ")), false);
            }
        }
    }
}

#[test]
fn failures_stop_the_template() {
    for (template, expected) in [
        (r#"{{ with secret "kv/old" }}{{ if not .Data.user }}{{ sprig_fail "empty" }}{{ end }}{{ end }}"#, "fail: empty"),
        (r#"{{ with secret "kv/old" }}{{ $_ := sprig_unset .Data "a" }}{{ end }}"#, "unset: can change only a map in a variable"),
        (r#"{{ sprig_mustFromJson "{" }}"#, "invalid JSON"),
        ("{{ sprig_div 1 0 }}", "not a number"),
        ("{{ sprig_until 1000000 }}", "more than 100000 iterations"),
        (r#"{{ sprig_htpasswd "a:b" "c" }}"#, "contains a colon"),
    ] {
        let error = render(template, false).unwrap_err();
        assert!(error.contains(expected), "{template}: {error}");
    }
}

#[test]
fn the_denylist_matches_each_spelling_of_a_function() {
    let template = parse(r#"{{ define "t" }}{{ env "A" }}{{ end }}{{ if false }}{{ upper (print "a") }}{{ end }}"#).unwrap();
    for (pattern, expected) in [("env", Some("env")), ("sprig_*", Some("sprig_upper")), ("p*", None), ("plugin", None)] {
        assert_eq!(first_denied(&template, &[pattern.to_owned()]), expected, "{pattern}");
    }
}
