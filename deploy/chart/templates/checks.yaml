{{- /* Rejects values that can't work, beyond the schema. The checks with `lookup` need a cluster, so `helm template` omits them. */}}
{{- $name := .Release.Name }}
{{- $replicas := int .Values.replicas }}

{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$" $name) }}
{{- fail "the name of the release must begin with a letter, and have at most 40 lower-case letters, digits and inner hyphens" }}
{{- end }}
{{- if not .Values.image.repository }}
{{- fail "image.repository is required: push the image of `make package` to your registry" }}
{{- end }}
{{- if not (has $replicas (list 1 3 5 7)) }}
{{- fail "replicas must be 1, 3, 5 or 7: an even number of pods survives no more failures than one pod fewer" }}
{{- end }}
{{- if lt (include "coffer.bytes" .Values.memory | int64) 268435456 }}
{{- fail "memory must be at least 256Mi" }}
{{- end }}
{{- if lt (include "coffer.bytes" .Values.storage.size | int64) 1073741824 }}
{{- fail "storage.size must be at least 1Gi" }}
{{- end }}
{{- with .Values.setup }}
{{- if or (gt (int .keyThreshold) (int .keyShares)) (lt (int .keyThreshold) (min .keyShares 2)) }}
{{- fail "setup.keyThreshold must be between 2 and setup.keyShares, or 1 for one key" }}
{{- end }}
{{- end }}
{{- if and .Values.service.sourceRanges (or (eq .Values.service.type "ClusterIP") (not (or .Values.service.type .Values.host))) }}
{{- fail "service.sourceRanges needs a load balancer: set host" }}
{{- end }}
{{- if and (eq (toString .Values.image.tag) "0.3.0") (or (not .Values.setup.image) (and .Values.setup.defaults (not .Values.join))) }}
{{- fail "0.3.0 can't set up a site: set setup.image to a later image, and setup.defaults=false" }}
{{- end }}

{{- with .Values.seal }}
{{- if not (or .secret .config (and (ne .type "static") $.Values.env)) }}
{{- fail "a seal is required, so that pods restart unattended: set seal.secret to a Secret with a `key` of 32 random bytes, or seal.type and seal.config" }}
{{- end }}
{{- $credentials := "(current_key|previous_key|token|secret_key|session_token|client_secret|pin|password)" }}
{{- range $key, $value := .config }}
{{- if and (regexMatch (printf "^%s$" $credentials) $key) (not (regexMatch "^(file|env)://" (toString $value))) }}
{{- fail (printf "seal.config.%s would be stored in a ConfigMap: pass it with `env`, or as file:///etc/coffer-seal/ENTRY of seal.secret" $key) }}
{{- end }}
{{- end }}
{{- if regexMatch "(?m)^\\s*seal\\s+\"[^\"]*\"\\s*\\{[^}]*\\b(current_key|token|secret_key|client_secret|pin)\\s*=\\s*\"[^:\"]*\"" $.Values.config }}
{{- fail "a seal in config has a credential, which would be stored in a ConfigMap: pass it with `env`, or as a file" }}
{{- end }}
{{- /* Every namespace has this ConfigMap. Without it, there is no cluster to ask. */}}
{{- if and .secret (lookup "v1" "ConfigMap" $.Release.Namespace "kube-root-ca.crt") }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace .secret }}
{{- if not $secret }}
{{- fail (printf "seal.secret: the namespace %s has no Secret %s" $.Release.Namespace .secret) }}
{{- else if and (eq .type "static") (not .config.current_key) (not (dig "data" "key" "" $secret)) }}
{{- fail (printf "seal.secret: the Secret %s has no entry `key`" .secret) }}
{{- end }}
{{- end }}
{{- end }}
{{- range .Values.env }}
{{- if and .value (regexMatch "(TOKEN|SECRET|SECRET_ACCESS_KEY|SECRET_KEY|PASSWORD|PIN|CURRENT_KEY|PREVIOUS_KEY)$" .name) }}
{{- fail (printf "env: take %s from a Secret, with valueFrom" .name) }}
{{- end }}
{{- end }}

{{- with dig "data" "settings.json" "" (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-site")) }}
{{- $former := fromJson . }}
{{- if or (ne $former.site (include "coffer.site" $)) (ne $former.joins $.Values.join) }}
{{- fail (printf "this release has the site %s with join=%t, which can't change. To delete its data: docs/tasks/kubernetes.md#a-lost-site" $former.site $former.joins) }}
{{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $ready := list }}
{{- $running := int .spec.replicas }}
{{- range $number := until $running }}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $number)) }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = append $ready $number }}{{ end }}
{{- end }}
{{- end }}
{{- range $ready }}
{{- if ge . $replicas }}
{{- fail (printf "%s-%d is a voter, and would be missing: run `coffer operator raft remove-peer %s-%d` first" $name . $name .) }}
{{- end }}
{{- end }}
{{- /* Kubernetes replaces the last pod without a look at the others. Each further one waits for its successor's probe. */}}
{{- $kept := min $replicas $running | int }}
{{- if and (eq $.Values.updateStrategy "RollingUpdate") (gt $kept 1) (has (sub $kept 1 | int) $ready) (le (len $ready) (add (div $kept 2) 1)) }}
{{- fail (printf "only %d of %d pods are ready, so an update would end the quorum. Repair the others first, or set updateStrategy=OnDelete" (len $ready) $kept) }}
{{- end }}
{{- end }}
