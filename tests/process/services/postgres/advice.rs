//! Lets a database fail under a set from `site create`, and follows the advice of `coffer health`.

use std::time::Duration;

use crate::support::advice::{advice, advice_within, commands, ends};
use crate::support::jobs::Database;
use crate::support::machines::{CREATE, NEW_SET};
use crate::support::operator::Operator;
use coffer_testkit::cluster::Node;

/// Longer than six attempts to revoke a lease.
const IRREVOCABLE_AFTER: Duration = Duration::from_secs(600);

#[test]
fn the_advice_for_a_failing_database_works() {
    let (operator, database) = (Operator::new(1), Database::start());
    database.set_gate("open");
    database.0.sql("CREATE ROLE fixed").unwrap();
    operator
        .run(&format!("coffer {CREATE} {NEW_SET} -include=seal.hcl -key-shares=1 eu $m0; echo '{}' >>$d0/etc/coffer.hcl", Node::EGRESS));
    operator.run("sh $MACHINES/unit $d0 restart");
    operator.eventually("coffer token lookup", "policies");
    operator.run(&format!(
        r#"coffer namespace create team
        for VAULT_NAMESPACE in team ''; do
          export VAULT_NAMESPACE; coffer secrets enable database
          coffer write database/config/pg plugin_name=postgresql-database-plugin allowed_roles='*' \
            connection_url=postgresql://manager:first@127.0.0.1:{}/postgres
          coffer write database/roles/app db_name=pg default_ttl=10s creation_statements='CREATE ROLE "{{{{name}}}}"' \
            revocation_statements='SELECT pass_gate(); DROP ROLE "{{{{name}}}}"'
        done
        coffer write database/static-roles/fixed db_name=pg username=fixed rotation_period=5s rotation_statements='SELECT pass_gate()'"#,
        database.0.port
    ));
    database.set_gate("fail");
    assert!(advice(&operator, "rotation_failing", "the gate is closed").starts_with("Repair the external system."));
    database.set_gate("open");
    ends(&operator);

    // After the minutes that leases need to become irrevocable, the next retry of a rotation would be minutes away too.
    operator.run("coffer delete database/static-roles/fixed");
    database.set_gate("fail");
    operator.run("coffer read database/creds/app; coffer read -namespace=team database/creds/app; coffer namespace delete team");
    operator.prints(&commands(&advice(&operator, "job_failing", ""))[0], "the gate is closed");
    let irrevocable = commands(&advice_within(&operator, "irrevocable_leases", ": 2", "", IRREVOCABLE_AFTER));

    database.set_gate("open");
    let listed = format!("VAULT_FORMAT=json {} | grep -o '\"database/creds/app/[^\"]*' | tr -d '\"'", irrevocable[0]);
    operator.run(&format!("for id in $({listed}); do {}; done", irrevocable[1].replace("ID", "$id")));
    database.wait_for_users(0);
    ends(&operator);
}
