//! The certificates of a set, in the standard libraries of Go and Python.

use crate::support::machines::{CREATE, NEW_SET};
use crate::support::operator::Operator;
use coffer_testkit::require_programs;

const GO: &str = r#"package main

import ("crypto/tls"; "log"; "os")

func main() {
    if _, err := tls.Dial("tcp", os.Args[1], &tls.Config{ServerName: os.Args[2]}); err != nil { log.Fatal(err) }
}"#;
/// Python 3.13 and later set the strict flag by default.
const PYTHON: &str = r#"import socket, ssl, sys
context = ssl.create_default_context()
context.verify_flags |= ssl.VERIFY_X509_STRICT
context.wrap_socket(socket.create_connection(sys.argv[1].split(":")), server_hostname=sys.argv[2])"#;

#[test]
fn go_and_python_accept_the_address_of_a_node_and_the_name_of_its_site() {
    let ([go], [python], operator) = (require_programs("go", ["go"]), require_programs("python", ["python3"]), Operator::new(2));
    std::fs::write(operator.home.path().join("dial.go"), GO).unwrap();
    std::fs::write(operator.home.path().join("dial.py"), PYTHON).unwrap();
    operator.run(&format!("CGO_ENABLED=0 GOTOOLCHAIN=local {} build dial.go", go.display()));
    operator.run(&format!("coffer {CREATE} {NEW_SET} -admin=admin eu $m0 && coffer {CREATE} -names=us.example.com us $m1"));
    for client in ["./dial".to_owned(), format!("{} dial.py", python.display())] {
        let dial = |arguments: &str| format!("SSL_CERT_FILE=.config/coffer/set/ca.crt {client} {arguments}");
        for arguments in ["$m0 127.0.0.1", "$m1 127.0.0.1", "$m1 us.example.com"] {
            operator.run(&dial(arguments));
        }
        operator.fails(&dial("$m0 us.example.com"), "us.example.com");
    }
}
