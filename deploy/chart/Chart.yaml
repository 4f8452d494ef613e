apiVersion: v2
name: coffer
description: One site of Coffer, a clustered secrets store with the API of Vault
version: 0.4.0
appVersion: 0.4.0
# For the action `sleep` of a preStop hook.
kubeVersion: ">=1.30.0-0"
