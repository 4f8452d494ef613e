//! The management API of a message broker, in the clients' namespace.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::{CLIENTS_ADDRESS, World};
use crate::core::{BrokerHandler, BrokerRequest};

const PORT: u16 = 15672;
const HEADERS_AND_BODY: &str = "Content-Type: application/json\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}";

/// Serves until the process ends. Returns the URL.
pub fn serve(world: &Arc<World>, handler: BrokerHandler, is_silent: Arc<AtomicBool>) -> Result<String, String> {
    let listener =
        world.clients.run(|| TcpListener::bind((CLIENTS_ADDRESS, PORT))).map_err(|error| format!("start the broker: {error}"))?;
    let world = world.clone();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            if is_silent.load(Ordering::Relaxed) {
                thread::spawn(move || io::copy(&mut &stream, &mut io::sink()));
                continue;
            }
            let (world, handler) = (world.clone(), handler.clone());
            // The node may be killed during its request.
            thread::spawn(move || drop(respond(&stream, &world, &handler)));
        }
    });
    Ok(format!("http://{CLIENTS_ADDRESS}:{PORT}"))
}

fn respond(mut stream: &TcpStream, world: &World, handler: &BrokerHandler) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    let mut reader = BufReader::new(stream);
    let head =
        reader.by_ref().lines().take_while(|line| line.as_ref().is_ok_and(|line| !line.is_empty())).collect::<io::Result<Vec<_>>>()?;
    let headers = head.iter().filter_map(|line| line.split_once(':'));
    let header = |name: &str| headers.clone().find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value.trim());
    let body = io::read_to_string(reader.take(header("content-length").parse().unwrap_or(0)))?;
    let peer = stream.peer_addr()?.ip();
    let site = world.clusters.iter().position(|cluster| cluster.nodes.iter().any(|node| node.address.ip() == peer));
    let mut request_line = head.first().into_iter().flat_map(|line| line.split(' '));
    let method = request_line.next().unwrap_or_default();
    let path = request_line.next().unwrap_or_default();
    let status = handler(&BrokerRequest { site, method, path, authorization: header("authorization"), body: &body });
    stream.write_all(format!("HTTP/1.1 {status} \r\n{HEADERS_AND_BODY}").as_bytes())
}
