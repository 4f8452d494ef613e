//! The management API of a message broker, in the clients' namespace. It accepts every request, and reports who sent it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crate::operators::testbed::BrokerHandler;
use crate::world::{CLIENTS_ADDRESS, World};

const PORT: u16 = 15672;
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}";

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
    let length = head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
    io::copy(&mut reader.take(length.unwrap_or(0)), &mut io::sink())?;
    let peer = stream.peer_addr()?.ip();
    let site = world.clusters.iter().position(|cluster| cluster.nodes.iter().any(|node| node.address.ip() == peer));
    let mut request_line = head.first().into_iter().flat_map(|line| line.split(' '));
    handler(site, request_line.next().unwrap_or_default(), request_line.next().unwrap_or_default());
    stream.write_all(RESPONSE)
}
