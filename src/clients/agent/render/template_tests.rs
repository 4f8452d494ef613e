//! Templates as people have them, and what they become.

use serde_json::{Value, json};

use super::functions::DIALECT;
use coffer_template::functions::{text, time};
use coffer_template::{Delimiters, Host, OnMissingKey, Template};
use coffer_types::Timestamp;

/// A server with a few secrets.
struct FakeHost;

fn secret(path: &str, data: &[String]) -> Result<Value, String> {
    let data = match path {
        "secret/data/app" => {
            json!({"data": {"user": "bob", "password": "a<b&\"c", "port": 5432, "on": true, "hosts": ["x", "y"], "none": null}, "metadata": {"version": 3}})
        }
        "kv/old" => json!({"b": "2", "a": "1"}),
        "pki/issue/web" => json!({"certificate": format!("cert of {}", data[0].trim_start_matches("common_name="))}),
        _ => return Err(format!("no secret exists at {path}")),
    };
    Ok(json!({"LeaseID": "", "LeaseDuration": 0, "Renewable": false, "Data": data}))
}

impl Host for FakeHost {
    fn call(&mut self, name: &str, arguments: &[Value]) -> Result<Value, String> {
        let texts: Vec<String> = arguments.iter().map(text).collect::<Result<_, _>>()?;
        let now = Timestamp(1_797_769_540_500);
        match (name, texts.as_slice()) {
            ("secret", [path, data @ ..]) => secret(path, data),
            ("secrets", _) => Ok(json!(["old", "sub/"])),
            ("pkiCert", _) => Ok(json!({"Cert": "C", "Key": "K", "Data": {"Cert": "C"}})),
            ("file", [path]) => Ok(format!("in {path}\n").into()),
            ("env", [name]) => Ok((name == "HOME").then_some("/root").into()),
            ("timestamp", []) => Ok(time::in_layout(now, "2006-01-02T15:04:05Z07:00").into()),
            ("timestamp", [layout]) => Ok(time::in_layout(now, layout).into()),
            _ => Err(format!("{name} is not called here")),
        }
    }
}

pub(super) fn render(text: &str, is_strict: bool) -> Result<String, String> {
    let template = Template::parse(text, &Delimiters::default(), &DIALECT).map_err(|error| error.to_string())?;
    template
        .render_text(&mut FakeHost, &Value::Null, if is_strict { OnMissingKey::Fail } else { OnMissingKey::Print })
        .map_err(|error| error.to_string())
}

#[track_caller]
fn check(text: &str, expected: &str) {
    assert_eq!(render(text, false).as_deref(), Ok(expected), "{text}");
}

#[track_caller]
fn refuses(text: &str, expected: &str) {
    let error = render(text, true).unwrap_err();
    assert!(error.starts_with(expected), "{text}\n  told {error}\n  not  {expected}");
}

#[test]
fn secrets_are_rendered_into_the_output() {
    check(r#"{{ with secret "secret/data/app" }}{{ .Data.data.user }}:{{ .Data.data.port }}{{ end }}"#, "bob:5432");
    check("{{- with secret \"secret/data/app\" -}}\nUSER={{ .Data.data.user }}\n{{ end -}}\n\nend", "USER=bob\nend");
    check("{{ with secret \"kv/old\" }}{{ range $k, $v := .Data }}{{ $k }}={{ $v }}\n{{ end }}{{ end }}", "a=1\nb=2\n");
    check(
        r#"{{ with secret "pki/issue/web" "common_name=foo.example.com" "ttl=1h" }}{{ .Data.certificate }}{{ end }}"#,
        "cert of foo.example.com",
    );
    check(r#"{{ range secrets "kv/" }}{{ . }} {{ end }}"#, "old sub/ ");
    check(
        r#"{{ range secrets "kv/" }}{{ if eq . "old" }}{{ with secret (printf "kv/%s" .) }}{{ .Data.a }}{{ end }}{{ end }}{{ end }}"#,
        "1",
    );
    check(r#"{{ with pkiCert "pki/issue/web" "common_name=x" }}{{ .Data.Cert }}{{ .Key }}{{ end }}"#, "CK");
    check(r#"{{ (secret "secret/data/app").Data.data.user }}"#, "bob");
    check(
        r#"{{ $s := secret "secret/data/app" }}{{ $s.Data.data.user }} {{ index $s.Data.data.hosts 1 }} {{ index $s.Data "metadata" "version" }}"#,
        "bob y 3",
    );
    check(
        r#"{{ with secret "secret/data/app" }}{{ .Data.data | toJSON }}{{ end }}"#,
        r#"{"hosts":["x","y"],"none":null,"on":true,"password":"a\u003cb\u0026\"c","port":5432,"user":"bob"}"#,
    );
    check(
        r#"{{ with secret "secret/data/app" }}{{ .Data.data.missing }}|{{ .Data.data.none }}|{{ .Data.data.a.b }}{{ end }}"#,
        "<no value>|<no value>|<no value>",
    );
}

#[test]
fn blocks_work_like_in_go() {
    check("{{ if false }}a{{ else if 0 }}b{{ else if \"x\" }}c{{ else }}d{{ end }}", "c");
    check("{{ with \"\" }}a{{ else with \"y\" }}{{ . }}{{ else }}b{{ end }}", "y");
    check("{{ range $i, $x := split \",\" \"a,b,c\" }}{{ if $i }}, {{ end }}{{ $i }}{{ $x }}{{ end }}", "0a, 1b, 2c");
    check("{{ range loop 9 }}{{ if eq . 1 }}{{ continue }}{{ end }}{{ if gt . 3 }}{{ break }}{{ end }}{{ . }}{{ end }}", "023");
    check("{{ range split \",\" \"\" }}a{{ else }}none{{ end }}", "none");
    check("{{ $x := 1 }}{{ if true }}{{ $x = 2 }}{{ $x := 3 }}{{ end }}{{ $x }}", "2");
    check(
        "{{ define \"t\" }}<{{ . }}{{ $ }}>{{ end }}{{ template \"t\" 1 }}{{ executeTemplate \"t\" \"b\" | toUpper }}{{ block \"u\" 5 }}{{ . }}{{ end }}",
        "<11><BB>5",
    );
    check("a {{- /* told\n to nobody */ -}} b{{/* c */}} c", "ab c");
    check("{{ `raw \\n` }}{{ \"\\x41\\u00fc\\\"\" }}{{ 'A' }}{{ 0x10 }}{{ -3 }}{{ 1.50 }}{{ 0644 }}", "raw \\nAü\"6516-31.5420");
    check("{{ scratch.Set \"a\" 1 }}{{ scratch.MapSet \"m\" \"k\" \"v\" }}{{ scratch.Get \"a\" }}{{ scratch.Get \"m\" }}", "1map[k:v]");
    check("no action } }} {", "no action } }} {");
}

#[test]
fn functions_return_the_expected_results() {
    for (call, expected) in [
        (r#""hello" | base64Encode"#, "aGVsbG8="),
        (r#"base64Decode "aGVsbG8=""#, "hello"),
        (r#""a.b.c" | replaceAll "." "_" | toUpper"#, "A_B_C"),
        (r#""a b" | split " " | join ",""#, "a,b"),
        (r#""  x\n" | trimSpace"#, "x"),
        (r#"trimPrefix "ab" "abc""#, "c"),
        (r#""x\n\ny" | indent 2"#, "  x\n\n  y"),
        (r#""foo.bar" | regexReplaceAll "foo([.a-z]+)" "$1""#, ".bar"),
        (r#""a-1" | regexMatch "^[a-z]-\\d$""#, "true"),
        (r#""bladibla" | sha256Hex | len"#, "64"),
        (r#"env "HOME""#, "/root"),
        (r#"or (env "NONE") "12345""#, "12345"),
        (r#"and 1 0 (index nil 1)"#, "0"),
        (r#"envOrDefault "NONE" "d""#, "d"),
        (r#"file "/etc/x" | trimSpace"#, "in /etc/x"),
        (r#"timestamp"#, "2026-12-20T12:25:40Z"),
        (r#"timestamp "Mon Jan _2 15:04 2006""#, "Sun Dec 20 12:25 2026"),
        (r#"add 1 2"#, "3"),
        (r#"5 | subtract 2"#, "3"),
        (r#"divide 2 10"#, "5"),
        (r#"modulo 2 5"#, "1"),
        (r#"not (eq 1 2 3)"#, "true"),
        (r#"eq "5432" 5432"#, "true"),
        (r#"lt 2 10"#, "true"),
        (r#"printf "%-4s|%04d|%.2f|%q|%v|%%|%d" "a" 7 1.5 "q\"" true "x""#, r#"a   |0007|1.50|"q\""|true|%|%!d(string=x)"#),
        (r#"print 1 2 "a" 3"#, "1 2a3"),
        (r#"(parseJSON "{\"a\":{\"b\":[1,2]}}").a.b"#, "[1 2]"),
        (r#"parseYAML "a: 1\nb: [x]" | toYAML"#, "a: 1\nb:\n- x"),
        (r#"parseYAML "debug: no" | toJSON"#, r#"{"debug":false}"#),
        (r#"base64Decode "/u3+7Q==" | base64Encode"#, "/u3+7Q=="),
        (r#"base64Decode "/u3+7Q==" | len"#, "4"),
        (r#"base64Decode "/u3+7Q==" | toJSON"#, "\"\u{fffd}\u{fffd}\u{fffd}\u{fffd}\""),
        (r#"parseYAML "a: 1" | toJSONPretty"#, "{\n  \"a\": 1\n}"),
        (r#"if contains "b" (split "," "a,b") }}yes{{ end"#, "yes"),
        (r#"sprig_default "d" """#, "d"),
        (r#""" | default "d" | quote"#, "\"d\""),
        (r#"slice "abcdef" 1 3"#, "bc"),
        (r#""a/b?c" | urlquery"#, "a%2Fb%3Fc"),
    ] {
        check(&format!("{{{{ {call} }}}}"), expected);
    }
}

#[test]
fn custom_delimiters_leave_braces_unchanged() {
    let delimiters = Delimiters { left: "<<".into(), right: ">>".into() };
    let template = Template::parse("{{ .x }} << env \"HOME\" >>", &delimiters, &DIALECT).unwrap();
    assert_eq!(template.render_text(&mut FakeHost, &Value::Null, OnMissingKey::Print).as_deref(), Ok("{{ .x }} /root"));
}

#[test]
fn errors_contain_the_position() {
    refuses("a\n  {{ foo 1 }}", "2:6: function \"foo\" not defined");
    refuses("{{ key \"a\" }}", "1:4: function \"key\" needs Consul or Nomad");
    refuses("{{ if true }}", "1:1: unexpected end of the template: an {{end}} is missing");
    refuses("{{ end }}", "1:1: unexpected {{end}}");
    refuses("{{ if }}{{ end }}", "1:1: missing value for if");
    refuses("{{ $x }}", "1:4: undefined variable \"$x\"");
    refuses("{{ \"a }}", "1:4: unterminated quoted string");
    refuses("\n{{ .a", "2:1: unclosed action");
    refuses("{{ (1 }}", "1:4: unclosed left paren");
    refuses("{{ break }}", "1:1: {{break}} outside {{range}}");
    refuses("{{ 1 2 }}", "1:4: can't give argument to non-function");
    refuses("{{ split \",\" }}", "1:4: split: wrong number of arguments: want 2, got 1");
    refuses("{{ with secret \"secret/data/no\" }}{{ end }}", "1:9: secret: no secret exists at secret/data/no");
    refuses("{{ with secret \"kv/old\" }}\n{{ .Data.c }}{{ end }}", "2:4: map has no entry for key \"c\"");
    refuses("{{ parseJSON \"{hunter2\" }}", "1:4: parseJSON: invalid JSON in line 1, column 2");
    refuses("{{ \"x\" | toYAML | nope }}", "1:19: function \"nope\" not defined");
}

#[test]
fn endless_loops_are_stopped() {
    refuses(&"{{ if 1 }}".repeat(1000), "1:641: nested too deeply");
    refuses(&format!("{{{{ {} }}}}", "(".repeat(1000)), "1:68: nested too deeply");
    refuses("{{ define \"a\" }}{{ template \"a\" }}{{ end }}{{ template \"a\" }}", "1:17: templates are nested too deeply");
    refuses("{{ $x := \"aaaaaaaa\" }}{{ range loop 99 }}{{ $x = print $x $x }}{{ end }}", "1:50: ");
    refuses("{{ range loop 9999 }}{{ range loop 9999 }}{{ end }}{{ end }}", "1:31: the template exceeds");
}

proptest::proptest! {
    #[test]
    fn no_input_panics_the_parser(text in "[{}()|$.a-z\" \n:=/*-]{0,60}") {
        let _ = render(&format!("{{{{{text}}}}}"), false);
    }
}
