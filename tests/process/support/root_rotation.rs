//! Interrupts rotations just before and just after the password changes.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use serde_json::{Value, json};

use super::roles::TIMEOUT;
use coffer_testkit::cluster::{Cluster, Node};
use coffer_testkit::wait_until;

pub const LAST: &str = "last_scheduled_rotation";

#[derive(Clone, Copy, PartialEq)]
pub enum Lost {
    Request,
    Response,
}

/// Proxy that can lose the request that changes a password, or the response that confirms the change.
pub struct LossyProxy {
    pub port: u16,
    next_loss: Arc<Mutex<Option<Lost>>>,
    losses: mpsc::Receiver<()>,
}

fn forward(from: &TcpStream, to: &TcpStream, is_lost: impl Fn(&str) -> bool + Send + 'static, losses: mpsc::Sender<()>) {
    let (mut from, mut to, mut buffer) = (from.try_clone().unwrap(), to.try_clone().unwrap(), [0; 8192]);
    thread::spawn(move || {
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            if is_lost(&String::from_utf8_lossy(&buffer[..length])) {
                return losses.send(()).unwrap();
            }
            let _ = to.write_all(&buffer[..length]);
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

impl LossyProxy {
    /// `markers` are parts of the request and of the response.
    pub fn to(target: u16, markers: [&'static str; 2]) -> Self {
        let (listener, (sender, losses)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
        let proxy = Self { port: listener.local_addr().unwrap().port(), next_loss: Arc::default(), losses };
        let next_loss = proxy.next_loss.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (server, is_changing) = (TcpStream::connect(("127.0.0.1", target)).unwrap(), Arc::new(AtomicBool::new(false)));
                for (from, to, kind) in [(&client, &server, Lost::Request), (&server, &client, Lost::Response)] {
                    let (next_loss, is_changing) = (next_loss.clone(), is_changing.clone());
                    let is_lost = move |message: &str| {
                        message.contains(markers[kind as usize])
                            && (is_changing.swap(kind == Lost::Request, Ordering::SeqCst) || kind == Lost::Request)
                            && next_loss.lock().unwrap().take_if(|next| *next == kind).is_some()
                    };
                    forward(from, to, is_lost, sender.clone());
                }
            }
        });
        proxy
    }

    /// Runs `start`, and waits until a message is lost.
    pub fn lose(&self, kind: Lost, start: impl FnOnce()) {
        *self.next_loss.lock().unwrap() = Some(kind);
        start();
        self.losses.recv_timeout(TIMEOUT).unwrap();
    }
}

pub fn read(node: &Node, token: &str, path: &str, field: &str) -> Value {
    node.get(path, token).map(|(_, mut response)| response["data"][field].take()).unwrap_or_default()
}

/// A rotation logs in, so it proves that the stored password is valid.
pub fn wait_for_rotation(node: &Node, token: &str, path: &str) {
    let before = read(node, token, path, LAST);
    wait_until("the password is rotated", TIMEOUT, || read(node, token, path, LAST).as_str().is_some_and(|last| before != last));
}

pub fn check_failovers(cluster: &mut Cluster, proxy: &LossyProxy, path: &str) {
    let (root, keys) = (cluster.root.clone(), cluster.keys.clone());
    for kind in [Lost::Response, Lost::Request] {
        proxy.lose(kind, || drop(cluster.active().put_ok(path, &root, &json!({ "rotation_period": 5 }))));
        let active = cluster.active_index();
        cluster.nodes[active].kill();
        wait_for_rotation(cluster.active(), &root, path);
        cluster.restart(active, &keys);
    }
    wait_for_rotation(cluster.active(), &root, path);
}

pub fn check_initial_password_is_not_restored(cluster: &Cluster, path: &str, config: &Value) {
    let response = cluster.standby().put_ok(path, &cluster.root, config);
    assert!(response["warnings"].to_string().contains("the rotated one is kept"), "{response}");
    wait_for_rotation(cluster.standby(), &cluster.root, path);
}
