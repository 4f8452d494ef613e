//! Metrics of requests, tokens, leases and audit devices, and those of the agent.

use super::{Metric, counter, gauge, summary};

pub const REQUESTS: &[Metric] = &[
    summary("coffer_http_request_seconds", "s", "Duration of a request until its response, by class of `status`."),
    counter("coffer_http_connections_gave_way_total", "connections", "Idle connections that a listener closed to accept new ones."),
    summary("coffer_admission_wait_seconds", "s", "Time in the admission queue, by `class`, of requests that had to wait."),
    counter("coffer_admission_rejected_total", "requests", "Requests that were rejected with 429 because of overload, by `class`."),
    counter("coffer_combined_writes_total", "requests", "Writes that were added to the log entry of an earlier writer of the same row."),
    summary("vault.core.handle_request", "ms", "Duration of a request on the active node, with audit and log."),
    summary("vault.core.handle_login_request", "ms", "Duration of a login's handler, such as checking a password. Failed logins included.")
        .starting_at_zero(),
    summary(
        "vault.route.OPERATION.MOUNT",
        "ms",
        "Duration of a handler, by operation and mount, such as `vault.route.read.secret-`. For up to 500 mounts.",
    ),
    gauge("vault.core.in_flight_requests", "requests", "Requests in progress on this node.").by_cluster(),
    counter("vault.core.response_status_code", "responses", "Responses by `code` and by `type`, such as `2xx`."),
    counter(
        "vault.token.creation",
        "tokens",
        "Created tokens, by `namespace`, `auth_method`, `mount_point`, `creation_ttl` and `token_type`.",
    )
    .by_cluster(),
    counter("vault.token.create.count", "tokens", "Created tokens, including those that wrap responses.").starting_at_zero(),
    counter("vault.token.store.count", "times", "Updates of stored tokens: a counted use, the revocation, or the loss of the parent.")
        .starting_at_zero(),
    counter("vault.token.lookup.count", "times", "Lookups of tokens, mostly to authenticate a request.").starting_at_zero(),
    summary("vault.policy.get_policy", "ms", "Duration of getting a policy for an ACL. Requests whose ACL is cached need none.")
        .starting_at_zero(),
    summary("vault.policy.set_policy", "ms", "Duration of checking a policy that is written.").starting_at_zero(),
    gauge(
        "vault.token.count",
        "tokens",
        "Number of service tokens, by `namespace`. Updated every `usage_gauge_period` on the active node.",
    )
    .by_cluster(),
    gauge("vault.token.count.by_policy", "tokens", "The same by `policy`, for the 500 most frequent ones.").by_cluster(),
    gauge("vault.token.count.by_auth", "tokens", "The same by `auth_method`.").by_cluster(),
    gauge("vault.token.count.by_ttl", "tokens", "The same by TTL at creation (`creation_ttl`).").by_cluster(),
    gauge("vault.identity.entity.count", "entities", "Number of entities, by `namespace`. Updated with the tokens.").by_cluster(),
    gauge("vault.identity.num_entities", "entities", "Number of entities in all namespaces. Updated with the tokens."),
    gauge(
        "vault.identity.entity.alias.count",
        "aliases",
        "Number of entity aliases, by `namespace`, `auth_method` and `mount_point`. Updated with the tokens.",
    )
    .by_cluster(),
    gauge(
        "vault.core.mount_table.num_entries",
        "mounts",
        "Number of mounts, by `type` (`logical`, `auth`) and `local`. Updated with the tokens.",
    )
    .by_cluster(),
    gauge("vault.core.mount_table.size", "bytes", "Stored size of the settings of these mounts.").by_cluster(),
    gauge("vault.secret.kv.count", "secrets", "Number of key-value secrets, by `namespace` and `mount_point`. Updated with the tokens.")
        .by_cluster(),
    gauge("vault.expire.num_leases", "leases", "Number of leases. Updated with the tokens."),
    gauge(
        "vault.expire.num_irrevocable_leases",
        "leases",
        "Number of leases whose revocation has failed for good. Updated with the leases.",
    ),
    summary("vault.expire.renew", "ms", "Duration of renewing the lease of a secret, without the commit."),
    summary("vault.expire.revoke", "ms", "Duration of revoking a lease, or of deleting an ended token, without the commit."),
    counter("coffer_leases_revoked_total", "leases", "Revoked leases."),
    counter("coffer_lease_revoke_failures_total", "attempts", "Failed revocations, which are retried."),
    counter(
        "coffer_root_rotations_total",
        "attempts",
        "Scheduled rotations of root credentials, by `outcome`: rotated, failed or missed_window.",
    ),
    gauge("coffer_rotations_held", "0 or 1", "Whether scheduled rotations wait for an operator, after a move or a restore."),
    gauge("coffer_root_rotation_delay_seconds", "s", "Time for which the oldest attempt of a scheduled rotation has been due."),
    counter(
        "coffer_intent_failures_total",
        "attempts",
        "Failed external tasks, such as creating a database user. The lease of the task is revoked; a task without a lease is retried.",
    ),
    gauge(
        "coffer_expiration_backlog",
        "entries",
        "Tokens, leases and external tasks that are due, and wait for a worker or an external system.",
    ),
    counter(
        "coffer_slow_requests_total",
        "requests",
        "Requests of a second or more on the active node, by the `cause` of most of that time.",
    ),
    gauge("coffer_jobs", "jobs", "Jobs on the active node, by `state`."),
    gauge("coffer_history_bytes", "bytes", "Estimated size of the history that this cluster writes: on a secondary, only the local one."),
    counter("coffer_history_evicted_bytes_total", "bytes", "History that `max_bytes` has removed before the end of its retention."),
    counter("coffer_job_items_total", "items", "Leases and rows that jobs have processed."),
    counter("coffer_job_failures_total", "attempts", "Failed attempts of jobs."),
    counter("coffer_tokens_swept_total", "tokens", "Expired tokens whose rows were deleted."),
    counter("vault.quota.rate_limit.violation", "requests", "Requests that exceeded a rate limit, by `name` of the quota."),
    counter("vault.quota.lease_count.violation", "requests", "Requests that exceeded a lease count quota, by `name` of the quota."),
    gauge("vault.quota.lease_count.counter", "leases", "Number of leases of the quota `name`, on the active node."),
    gauge("vault.quota.lease_count.max", "leases", "Maximum number of leases of the quota `name`."),
    summary("vault.audit.log_request", "ms", "Time until all audit devices have recorded a request."),
    summary("vault.audit.log_response", "ms", "Time until all audit devices have recorded a response."),
    counter(
        "vault.audit.log_request_failure",
        "records",
        "Requests that no audit device recorded. They are rejected, or recorded by the last resort.",
    )
    .starting_at_zero(),
    counter(
        "vault.audit.log_response_failure",
        "records",
        "Responses that no audit device recorded. They are withheld, or recorded by the last resort.",
    )
    .starting_at_zero(),
    gauge("coffer_audit_device_failing", "0 or 1", "Whether an audit device fails, by `device`, on the active node."),
];

pub const AGENT: &[Metric] = &[
    counter("vault.agent.auth.success", "logins", "Successful logins."),
    counter("vault.agent.auth.failure", "logins", "Failed logins. If they continue, the agent's token expires."),
    counter("vault.agent.proxy.success", "requests", "Forwarded requests that succeeded."),
    counter("vault.agent.proxy.client_error", "requests", "Forwarded requests for which the server returned an error."),
    counter("vault.agent.proxy.error", "requests", "Forwarded requests without a response."),
    counter("vault.agent.cache.hit", "requests", "Requests with a cached response."),
    counter("vault.agent.cache.miss", "requests", "Requests without a cached response, if the cache is enabled."),
];
