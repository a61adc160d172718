# Written by `make generate` from deploy/helm/ottla. Change it in an overlay.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- controllers.yaml
- brokers.yaml
- network-policy.yaml
labels:
- pairs:
    app.kubernetes.io/name: ottla
  includeSelectors: true
images:
- name: ottla
  newName: ottla
  newTag: 0.10.0
configMapGenerator:
- name: ottla-scripts
  files:
  - certificate.sh
- name: ottla-settings
  literals:
  - OTTLA_CLUSTER_ID=b3R0bGEta3ViZXJuZXRlcw
  - OTTLA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE=true
  - OTTLA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=ottla-controller-101.ottla-controller:19092,ottla-controller-102.ottla-controller:19092,ottla-controller-103.ottla-controller:19092
  - OTTLA_CONTROLLER_QUORUM_VOTERS=101@ottla-controller-101.ottla-controller:29092,102@ottla-controller-102.ottla-controller:29092,103@ottla-controller-103.ottla-controller:29092
  - OTTLA_DEFAULT_REPLICATION_FACTOR=3
  - OTTLA_HTTP_LISTENER=0.0.0.0:9404
  - OTTLA_INTERNAL_LISTENER=0.0.0.0:19092
  - OTTLA_INTERNAL_SSL_CA_LOCATION=/certificates/ca.crt
  - OTTLA_INTERNAL_SSL_CERTIFICATE_LOCATION=/certificates/tls.crt
  - OTTLA_INTERNAL_SSL_KEY_LOCATION=/certificates/tls.key
  - OTTLA_INTERNAL_SSL_NODE_NAME_REQUIRED=true
  - OTTLA_LOG_FORMAT=json
  - OTTLA_MIN_INSYNC_REPLICAS=2
  - OTTLA_OFFSETS_TOPIC_REPLICATION_FACTOR=3
  - OTTLA_OTTLA_KEEP_MIN_INSYNC_REPLICAS=true
  - OTTLA_OTTLA_TOPIC_UNDELETE_MS=86400000
  - OTTLA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=3
