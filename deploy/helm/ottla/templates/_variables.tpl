{{- /* The variables that differ between nodes, or come from secrets. Arguments: root, role. */}}
{{- define "ottla.variables" -}}
{{- $root := first . }}
{{- $role := last . }}
{{- $values := $root.Values -}}
- {name: OTTLA_PROCESS_ROLES, value: {{ $role }}}
- name: OTTLA_NODE_ID
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
- name: POD
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
{{- $host := "$(POD)" }}
{{- if $values.podNames.enabled }}{{ $host = printf "$(POD).%s-%s" $root.Release.Name $role }}{{ end }}
- {name: OTTLA_ADVERTISED_INTERNAL_LISTENER, value: "{{ $host }}:19092"}
{{- if not $values.clusterId }}
- name: OTTLA_CLUSTER_ID
  valueFrom: {secretKeyRef: {name: {{ $root.Release.Name }}-cluster, key: id}}
{{- end }}
{{- if eq $role "broker" }}
{{- include "ottla.brokerVariables" (list $values $host) }}
{{- else }}
- {name: OTTLA_RAFT_LISTENER, value: "0.0.0.0:29092"}
{{- if $values.security.enabled }}
{{- /* The first user. A cluster that exists already ignores both variables. */}}
- {name: OTTLA_ADD_USER, value: admin}
- {name: OTTLA_ADD_USER_PASSWORD_FILE, value: /admin/password}
{{- end }}
{{- end }}
{{- if $values.security.enabled }}
- name: OTTLA_HTTP_METRICS_TOKEN
  valueFrom: {secretKeyRef: {name: {{ $root.Release.Name }}-metrics, key: token}}
{{- end }}
- {name: OTTLA_SETTINGS_SHARED, value: "true"}
{{- end }}

{{- /* Arguments: values, host. */}}
{{- define "ottla.brokerVariables" }}
{{- $values := first . }}
{{- $external := $values.external }}
{{- $protocol := ternary "SASL_SSL" "PLAINTEXT" $values.security.enabled }}
{{- $listeners := print $protocol "://0.0.0.0:9092" }}
{{- $advertised := printf "%s://%s.$(NAMESPACE).svc:9092" $protocol (last .) }}
{{- if not $values.zones.enabled }}
- name: OTTLA_BROKER_RACK
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
{{- end }}
{{- if $external.enabled }}
{{- $listeners = print $listeners ",EXTERNAL://0.0.0.0:9094" }}
{{- if eq $external.type "LoadBalancer" }}
  {{- $advertised = printf "%s,EXTERNAL://broker-$(OTTLA_NODE_ID).%s:9094" $advertised $external.host }}
{{- else }}
  {{- /* The container's command appends the port. */}}
  {{- $advertised = printf "%s,EXTERNAL://%s" $advertised $external.host }}
{{- end }}
- {name: OTTLA_LISTENER_SECURITY_PROTOCOL_MAP, value: "EXTERNAL:SASL_SSL"}
{{- if $external.tlsSecret }}
- {name: OTTLA_LISTENER_NAME_EXTERNAL_SSL_CERTIFICATE_LOCATION, value: /external/tls.crt}
- {name: OTTLA_LISTENER_NAME_EXTERNAL_SSL_KEY_LOCATION, value: /external/tls.key}
{{- end }}
{{- end }}
- {name: OTTLA_LISTENERS, value: {{ quote $listeners }}}
- {name: OTTLA_ADVERTISED_LISTENERS, value: {{ quote $advertised }}}
{{- if $values.security.enabled }}
- {name: OTTLA_SSL_CERTIFICATE_LOCATION, value: /listener/tls.crt}
- {name: OTTLA_SSL_KEY_LOCATION, value: /listener/tls.key}
- {name: OTTLA_AUTHORIZER_CLASS_NAME, value: org.apache.kafka.metadata.authorizer.StandardAuthorizer}
- {name: OTTLA_SUPER_USERS, value: {{ prepend $values.security.superUsers "User:admin" | join ";" | replace "$" "$$" | quote }}}
{{- else }}
- {name: OTTLA_ALLOW_PLAINTEXT, value: "true"}
{{- end }}
{{- end }}
