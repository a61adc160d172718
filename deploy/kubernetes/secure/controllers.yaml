# Written by `make generate` from deploy/helm/ottla. Change it in an overlay.
- op: replace
  path: /spec/template/spec/containers/0/env/6
  value:
    name: OTTLA_ADD_USER
    value: admin
- op: add
  path: /spec/template/spec/containers/0/env/7
  value:
    name: OTTLA_ADD_USER_PASSWORD_FILE
    value: /admin/password
- op: add
  path: /spec/template/spec/containers/0/env/8
  value:
    name: OTTLA_HTTP_METRICS_TOKEN
    valueFrom:
      secretKeyRef:
        name: ottla-metrics
        key: token
- op: add
  path: /spec/template/spec/containers/0/env/9
  value:
    name: OTTLA_SETTINGS_SHARED
    value: 'true'
- op: add
  path: /spec/template/spec/containers/0/volumeMounts/3
  value:
    name: admin
    mountPath: /admin
    readOnly: true
- op: add
  path: /spec/template/spec/volumes/4
  value:
    name: admin
    secret:
      secretName: ottla-admin
      defaultMode: 288
