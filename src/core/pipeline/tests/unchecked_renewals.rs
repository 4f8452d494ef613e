//! Renewals of an auth method that can't check its users.

use super::*;
use coffer_sdk::RenewalRequest;

struct Unchecked;

impl Engine for Unchecked {
    fn check_renewal(&self, _: &RenewalRequest<'_>, _: &mut Storage<'_>) -> Result<Option<Grant>, EngineError> {
        Ok(Some(Grant { is_unchecked: true, ..grant() }))
    }
}

fn grant() -> Grant {
    Grant { ttl: Ttl(3600), renewable: true, ..Grant::default() }
}

static LOGIN: &[Endpoint<Unchecked>] =
    &[Endpoint::new("login", &[Operation::Update], "Logs in.", SyncHandler(|_, _, _| Ok(Body::Login(Box::new(grant())).into())))
        .access(Access::Unauthenticated)];
static UNCHECKED: &[&EngineKind] = &[&EngineKind::new("unchecked", MountClass::Auth, |_| open(Unchecked, LOGIN))];

#[tokio::test]
async fn the_token_ends_with_its_first_ttl() {
    let test = TestCore::new(UNCHECKED).await;
    test.call(Operation::Update, "sys/auth/door", json!({ "type": "unchecked" })).await.unwrap();
    let token = test.call(Operation::Update, "auth/door/login", json!({})).await.unwrap().auth.unwrap().client_token;
    test.node.clock.advance(600);
    let renewed = test.call_as(&token, Operation::Update, "auth/token/renew-self", json!({ "increment": "700h" })).await.unwrap();
    assert_eq!(renewed.auth.unwrap().fields["lease_duration"], 3000);
}
