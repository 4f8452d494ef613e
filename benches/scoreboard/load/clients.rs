//! Client of the load generator, with the same operations for all systems.

use super::etcd_client::EtcdClient;
use super::plan::{Plan, Target};
use super::postgres_client::PostgresClient;
use super::vault_client::VaultClient;

/// An open connection.
pub enum Client {
    Vault(Box<VaultClient>),
    Etcd(EtcdClient),
    Postgres(PostgresClient),
}

/// Reason why a request failed.
#[derive(Clone, Debug, PartialEq)]
pub enum Failure {
    /// The server returned an error.
    Answer(String),
    /// No response: it is unknown whether the request was executed.
    Broken(String),
}

/// Stored version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredSecret {
    pub attempt: u64,
    pub versions: u64,
}

impl Client {
    pub async fn connect(target: &Target, plan: &Plan) -> anyhow::Result<Self> {
        Ok(match target {
            Target::Vault { address, token, tls } => Self::Vault(Box::new(VaultClient::connect(address, token, tls.as_ref(), plan).await?)),
            Target::Etcd { address } => Self::Etcd(EtcdClient::connect(address, plan.value_bytes).await?),
            Target::Postgres { address, password } => Self::Postgres(PostgresClient::connect(address, password, plan.value_bytes).await?),
        })
    }

    pub async fn reconnect(&mut self) -> anyhow::Result<()> {
        match self {
            Self::Vault(client) => client.reconnect().await,
            // The gRPC channel reconnects automatically.
            Self::Etcd(_) => Ok(()),
            Self::Postgres(_) => anyhow::bail!("PostgreSQL is measured without restarts"),
        }
    }

    pub async fn write(&mut self, key: u32, attempt: u64) -> Result<(), Failure> {
        match self {
            Self::Vault(client) => client.write(key, attempt).await,
            Self::Etcd(client) => client.write(key, attempt).await,
            Self::Postgres(client) => client.write(key, attempt).await,
        }
    }

    /// Reads a key without checking the value.
    pub async fn touch(&mut self, key: u32, plan: &Plan) -> Result<(), Failure> {
        match self {
            Self::Vault(client) => client.touch(key, plan.value_bytes).await,
            Self::Etcd(client) => client.read(key).await.map(drop),
            Self::Postgres(client) => client.read(key).await.map(drop),
        }
    }

    /// Reads a key and returns its version, to check for lost writes.
    pub async fn read(&mut self, key: u32) -> Result<Option<StoredSecret>, Failure> {
        match self {
            Self::Vault(client) => client.read(key).await,
            Self::Etcd(client) => client.read(key).await,
            Self::Postgres(client) => client.read(key).await,
        }
    }

    /// Sends the request of the plan.
    pub async fn call(&mut self) -> Result<(), Failure> {
        match self {
            Self::Vault(client) => client.call().await,
            Self::Etcd(_) | Self::Postgres(_) => Err(Failure::Answer("this system has no such request".into())),
        }
    }
}
