//! Runs calls on the active node of a site, over the pooled connection of one lane.
//!
//! A call waits as long as its node responds to pings, or bytes arrive. So slow handlers and thin lines cause no failure, and a silent node
//! is noticed within a few round trips.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::{sleep, timeout};

use super::NO_RESPONSE;
use super::connection::{Lane, SiteConnection, SiteError};
use super::pool::SiteRoutes;
use super::route::{Node, Route};
use super::search::{NodeResponse, Search, who_is_active};
use coffer_core::set::Delivery;
use coffer_failover::{Envelope, Response};

/// One lane to one site.
pub(super) struct Channel {
    pub site: Arc<SiteRoutes>,
    pub lane: Lane,
    /// `host:port` of the site, in the caller's order of preference.
    pub addrs: Vec<String>,
}

impl Channel {
    pub fn route(&self) -> &Route {
        self.site.route(self.lane)
    }

    /// Returns the active node, without a request if it is known.
    pub async fn connect(&self) -> Result<Node, SiteError> {
        match self.route().confirmed(&self.addrs) {
            Some(node) => Ok(node),
            None => self.find().await,
        }
    }

    /// Returns a node that has just reported itself as active.
    pub async fn find(&self) -> Result<Node, SiteError> {
        let request = |connection| who_is_active(connection).boxed();
        let limit = self.route().estimate().silence_limit();
        let (node, ()) = Search::new(self.route(), &self.addrs, &request).run(limit).await?;
        Ok(node)
    }

    /// Delivers the message of a voter. It serves as the request of the search, because witnesses and DR secondaries vote too.
    pub async fn deliver(&self, envelope: &Envelope, limit: Duration) -> Result<Response, SiteError> {
        let request = |connection: Arc<dyn SiteConnection>| {
            async move { Ok(NodeResponse::Active { response: connection.deliver(envelope).await?, report: None }) }.boxed()
        };
        let (_, response) = Search::new(self.route(), &self.addrs, &request).run(limit).await?;
        Ok(response)
    }

    /// Runs `call` on the active node. If that has changed, tries once more, as far as `delivery` allows.
    pub async fn call<T, F>(&self, delivery: Delivery, call: impl Fn(Arc<dyn SiteConnection>) -> F) -> Result<T, SiteError>
    where
        F: Future<Output = Result<T, SiteError>>,
    {
        let node = self.connect().await?;
        let estimate = self.route().estimate();
        let patience = match delivery {
            Delivery::AtMostOnce => estimate.silence_limit(),
            Delivery::Idempotent => estimate.hedge_delay(),
        };
        let error = match self.watch(&node, patience, call(node.connection.clone())).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let may_have_run = matches!(error, SiteError::Unknown(_));
        if may_have_run && delivery == Delivery::AtMostOnce {
            return Err(error);
        }
        let repeat = async {
            let active = self.find().await?;
            if active.has_same_connection(&node) && !may_have_run {
                return Err(error);
            }
            self.watch(&active, estimate.silence_limit(), call(active.connection.clone())).await
        };
        repeat.await.map_err(|error| match error {
            SiteError::Unreachable(reason) if may_have_run => SiteError::Unknown(reason),
            error => error,
        })
    }

    /// Waits for `call`, until `node` leaves a ping without a response for `patience`.
    async fn watch<T>(&self, node: &Node, patience: Duration, call: impl Future<Output = Result<T, SiteError>>) -> Result<T, SiteError> {
        let result = tokio::select! {
            biased;
            result = call => result,
            () = self.until_silent(node.connection.as_ref(), patience) => Err(SiteError::Unknown(format!("{}: {NO_RESPONSE}", node.slot.addr))),
        };
        result.inspect_err(|_| self.route().suspect(node))
    }

    async fn until_silent(&self, connection: &dyn SiteConnection, patience: Duration) {
        loop {
            let received = connection.received_bytes();
            let is_quiet = || connection.received_bytes() == received;
            sleep(self.route().estimate().hedge_delay()).await;
            if is_quiet() && timeout(patience, connection.who_is_active()).await.is_err() && is_quiet() {
                return;
            }
        }
    }
}
