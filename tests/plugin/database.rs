//! A database plugin for PostgreSQL without TLS. Its settings are `address`, `username` and `password`.

use std::collections::HashMap;

use anyhow::Context;
use async_trait::async_trait;
use coffer_plugin::wire::database::database_server::Database;
use coffer_plugin::wire::database::{Configuration, DeleteUserRequest, Empty, Name, NewUserRequest, Timestamp, UpdateUserRequest};
use serde_json::{Map, Value};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tonic::{Request, Status};

use crate::{Reply, instance_id};

#[derive(Default)]
pub struct Postgres {
    connections: Mutex<HashMap<String, Map<String, Value>>>,
}

impl Postgres {
    async fn execute<T>(&self, request: &Request<T>, sql: &str) -> Reply<Empty> {
        let settings = self.connections.lock().await.get(&instance_id(request)).cloned().unwrap_or_default();
        let text = |name: &str| settings.get(name).and_then(Value::as_str).with_context(|| format!("missing {name}"));
        let result = async {
            let mut config = tokio_postgres::Config::new();
            config.user(text("username")?).password(text("password")?).dbname("postgres");
            let (client, connection) = config.connect_raw(TcpStream::connect(text("address")?).await?, tokio_postgres::NoTls).await?;
            tokio::spawn(connection);
            anyhow::Ok(client.batch_execute(sql).await?)
        };
        result.await.map(|()| Empty {}.into()).map_err(|error| Status::internal(format!("{error:#}")))
    }
}

fn time(timestamp: Option<Timestamp>) -> String {
    coffer_types::Timestamp::from_secs(timestamp.unwrap_or_default().seconds.cast_unsigned()).rfc3339()
}

#[async_trait]
impl Database for Postgres {
    async fn initialize(&self, request: Request<Configuration>) -> Reply<Configuration> {
        let Configuration { config, verify_connection } = request.get_ref().clone();
        self.connections.lock().await.insert(instance_id(&request), config.clone().unwrap_or_default().into());
        if verify_connection {
            self.execute(&request, "SELECT 1").await?;
        }
        Ok(Configuration { config, verify_connection: false }.into())
    }

    async fn new_user(&self, request: Request<NewUserRequest>) -> Reply<Name> {
        let user = request.get_ref().clone();
        let name = format!("v-{}-{}", user.username_parts.unwrap_or_default().role_name, uuid::Uuid::new_v4().simple());
        let sql = user.statements.unwrap_or_default().commands.join(";").replace("{{name}}", &name);
        self.execute(&request, &sql.replace("{{password}}", &user.password).replace("{{expiration}}", &time(user.expiration))).await?;
        Ok(Name { name }.into())
    }

    async fn update_user(&self, request: Request<UpdateUserRequest>) -> Reply<Empty> {
        let UpdateUserRequest { username, password, expiration } = request.get_ref().clone();
        let change = match password {
            Some(new) => format!("PASSWORD '{}'", new.password),
            None => format!("VALID UNTIL '{}'", time(expiration.unwrap_or_default().expiration)),
        };
        self.execute(&request, &format!("ALTER ROLE \"{username}\" {change}")).await
    }

    async fn delete_user(&self, request: Request<DeleteUserRequest>) -> Reply<Empty> {
        self.execute(&request, &format!("DROP ROLE IF EXISTS \"{}\"", request.get_ref().username)).await
    }

    async fn r#type(&self, _: Request<Empty>) -> Reply<Name> {
        Ok(Name { name: "example".to_owned() }.into())
    }

    async fn close(&self, request: Request<Empty>) -> Reply<Empty> {
        self.connections.lock().await.remove(&instance_id(&request));
        Ok(Empty {}.into())
    }
}
