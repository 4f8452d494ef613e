//! PostgreSQL client: prepared statements on one table, each in a transaction of its own.

use anyhow::Context;
use tokio::net::TcpStream;
use tokio_postgres::{Config, NoTls, Statement};

use super::clients::{Failure, StoredSecret};

pub const SCHEMA: &str = "CREATE TABLE bench (key bigint PRIMARY KEY, attempt bigint, versions bigint, value text)";
const UPSERT: &str = "INSERT INTO bench VALUES ($1, $2, 1, $3) \
    ON CONFLICT (key) DO UPDATE SET attempt = $2, versions = bench.versions + 1, value = $3";
const SELECT: &str = "SELECT attempt, versions, value FROM bench WHERE key = $1";

pub struct PostgresClient {
    client: tokio_postgres::Client,
    upsert: Statement,
    select: Statement,
    value: String,
}

impl PostgresClient {
    pub async fn connect(address: &str, password: &str, value_bytes: usize) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await.with_context(|| format!("connect to {address}"))?;
        stream.set_nodelay(true)?;
        let (client, connection) = Config::new().user("postgres").password(password).connect_raw(stream, NoTls).await?;
        tokio::spawn(connection);
        let upsert = client.prepare(UPSERT).await?;
        let select = client.prepare(SELECT).await?;
        Ok(Self { client, upsert, select, value: "x".repeat(value_bytes) })
    }

    pub async fn write(&self, key: u32, attempt: u64) -> Result<(), Failure> {
        self.client.execute(&self.upsert, &[&i64::from(key), &attempt.cast_signed(), &self.value]).await?;
        Ok(())
    }

    pub async fn read(&self, key: u32) -> Result<Option<StoredSecret>, Failure> {
        let Some(row) = self.client.query_opt(&self.select, &[&i64::from(key)]).await? else { return Ok(None) };
        let number = |column: &str| row.get::<_, i64>(column).cast_unsigned();
        Ok(Some(StoredSecret { attempt: number("attempt"), versions: number("versions") }))
    }
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        match error.as_db_error() {
            Some(error) => Self::Answer(error.message().to_owned()),
            None => Self::Broken(error.to_string()),
        }
    }
}
