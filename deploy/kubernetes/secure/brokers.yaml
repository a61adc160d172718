# Written by `make generate` from deploy/helm/ottla. Change it in an overlay.
- op: replace
  path: /spec/template/spec/containers/0/env/6/value
  value: SASL_SSL://0.0.0.0:9092
- op: replace
  path: /spec/template/spec/containers/0/env/7/value
  value: SASL_SSL://$(POD).ottla-broker.$(NAMESPACE).svc:9092
- op: replace
  path: /spec/template/spec/containers/0/env/8
  value:
    name: OTTLA_SSL_CERTIFICATE_LOCATION
    value: /listener/tls.crt
- op: replace
  path: /spec/template/spec/containers/0/env/9
  value:
    name: OTTLA_SSL_KEY_LOCATION
    value: /listener/tls.key
- op: add
  path: /spec/template/spec/containers/0/env/10
  value:
    name: OTTLA_AUTHORIZER_CLASS_NAME
    value: org.apache.kafka.metadata.authorizer.StandardAuthorizer
- op: add
  path: /spec/template/spec/containers/0/env/11
  value:
    name: OTTLA_SUPER_USERS
    value: User:admin
- op: add
  path: /spec/template/spec/containers/0/env/12
  value:
    name: OTTLA_HTTP_METRICS_TOKEN
    valueFrom:
      secretKeyRef:
        name: ottla-metrics
        key: token
- op: add
  path: /spec/template/spec/containers/0/env/13
  value:
    name: OTTLA_SETTINGS_SHARED
    value: 'true'
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/3
  value:
    name: listener
    mountPath: /listener
    readOnly: true
- op: add
  path: /spec/template/spec/volumes/4
  value:
    name: listener
    secret:
      secretName: ottla-listener
      defaultMode: 288
