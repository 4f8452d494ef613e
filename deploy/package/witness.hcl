# Configuration of `coffer witness`: see docs/tasks/failover.md.

path = "/var/lib/coffer-witness"
address = "0.0.0.0:8201"

# Required: where the sites reach this witness.
# cluster_addr = "witness.example.com:8201"
