//! `dns-01` (RFC 8555, 8.4): a TXT record has the digest of the key authorization. Also resolves hosts with a configured resolver.
//!
//! Queries use TCP (RFC 7766), whose responses cannot be forged off-path, and UDP if a firewall blocks that.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, SimpleDnsError, TYPE};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::Check;
use crate::pki::acme::problem::{DNS, INCORRECT_RESPONSE, Problem};
use coffer_crypto::entropy::{OsEntropy, random};
use coffer_crypto::mac::sha256;
use coffer_sdk::external::{Connector, ExternalError};

/// Timeout of a TCP connection attempt, and of a query over UDP.
const TIMEOUT: Duration = Duration::from_secs(3);
const DATAGRAM_BYTES_MAX: usize = 4096;

/// A record of a name.
#[derive(PartialEq, Eq, Debug)]
enum Record {
    Address(IpAddr),
    Text(String),
}

fn question(id: u16, name: &str, of: TYPE) -> Result<Vec<u8>, SimpleDnsError> {
    let mut packet = Packet::new_query(id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    packet.questions.push(Question::new(Name::new(name)?, of.into(), CLASS::IN.into(), false));
    packet.build_bytes_vec()
}

/// Parses a response. An unknown name has no records.
fn answer(id: u16, bytes: &[u8]) -> Result<Vec<Record>, String> {
    let packet = Packet::parse(bytes).map_err(|error| error.to_string())?;
    if packet.id() != id || !packet.has_flags(PacketFlag::RESPONSE) {
        return Err("the answer is one to another question".to_owned());
    }
    if packet.has_flags(PacketFlag::TRUNCATION) {
        return Err("the response is too long for UDP: allow TCP to the resolver".to_owned());
    }
    match packet.rcode() {
        RCODE::NoError | RCODE::NameError => {}
        other => return Err(format!("the resolver says {other:?}")),
    }
    let record = |data| match data {
        RData::A(a) => Some(Record::Address(IpAddr::V4(a.address.into()))),
        RData::AAAA(aaaa) => Some(Record::Address(IpAddr::V6(aaaa.address.into()))),
        RData::TXT(text) => String::try_from(text).ok().map(Record::Text),
        _ => None,
    };
    Ok(packet.answers.into_iter().filter_map(|answer| record(answer.rdata)).collect())
}

async fn ask(connector: &dyn Connector, server: SocketAddr, name: &str, of: TYPE) -> Result<Vec<Record>, ExternalError> {
    let failed = |error: &dyn std::fmt::Display| ExternalError::new(format!("asking {server} for {name}: {error}"));
    let (id, host) = (u16::from_le_bytes(random(&OsEntropy)), server.ip().to_string());
    let question = question(id, name, of).map_err(|error| failed(&error))?;
    let len = u16::try_from(question.len()).map_err(|error| failed(&error))?;
    let Ok(Ok(mut stream)) = timeout(TIMEOUT, connector.connect(&host, server.port())).await else {
        let socket = connector.connect_udp(&host, server.port()).await?;
        socket.send(&question).await.map_err(|error| failed(&error))?;
        let mut bytes = vec![0; DATAGRAM_BYTES_MAX];
        let received = timeout(TIMEOUT, socket.recv(&mut bytes)).await.map_err(|_| failed(&"no response over TCP or UDP"))?;
        bytes.truncate(received.map_err(|error| failed(&error))?);
        return answer(id, &bytes).map_err(|error| failed(&error));
    };
    stream.write_all(&[&len.to_be_bytes()[..], &question].concat()).await.map_err(|error| failed(&error))?;
    let len = stream.read_u16().await.map_err(|error| failed(&error))?;
    let mut bytes = vec![0; usize::from(len)];
    stream.read_exact(&mut bytes).await.map_err(|error| failed(&error))?;
    answer(id, &bytes).map_err(|error| failed(&error))
}

impl Check<'_> {
    /// Returns the records from the first resolver that responds.
    async fn records(&self, name: &str, of: TYPE) -> Result<Vec<Record>, Problem> {
        let servers = self.config.resolver().map_or_else(|| self.connector.name_servers(), |server| vec![server]);
        let mut last = Problem::new(DNS, "this server knows no resolver: set dns_resolver of its configuration");
        for server in servers {
            match ask(self.connector, server, name, of).await {
                Ok(records) => return Ok(records),
                Err(error) => last = Problem::new(DNS, error.0),
            }
        }
        Err(last)
    }

    pub(super) async fn addresses_of(&self, host: &str) -> Result<Vec<IpAddr>, Problem> {
        let (v6, v4) = tokio::join!(self.records(host, TYPE::AAAA), self.records(host, TYPE::A));
        let result = match (v6, v4) {
            (Ok(v6), Ok(v4)) => [v6, v4].into_iter().flatten().collect(),
            (Ok(one), Err(_)) | (Err(_), Ok(one)) => one,
            (Err(problem), Err(_)) => return Err(problem),
        };
        Ok(result.into_iter().filter_map(|record| if let Record::Address(address) = record { Some(address) } else { None }).collect())
    }

    pub(super) async fn dns(&self) -> Result<(), Problem> {
        let name = format!("_acme-challenge.{}", self.identifier.text());
        let requested = Record::Text(URL_SAFE_NO_PAD.encode(sha256(self.key_authorization.as_bytes())));
        let records = self.records(&name, TYPE::TXT).await?;
        let result = records.len();
        let text = || format!("{name} has no TXT record with the digest of the key authorization, and {result} others");
        if records.contains(&requested) { Ok(()) } else { Err(Problem::new(INCORRECT_RESPONSE, text())) }
    }
}
