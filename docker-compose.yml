# Three brokers, three controllers and Prometheus on one machine; nothing to be edited:
#   docker compose up -d --wait                      clients on this machine: localhost:9092
#                                                    the console: http://localhost:9404
#   docker compose --profile dashboards up -d        Grafana as well: http://localhost:3000
#   OTTLA_ARCHIVE_URL=s3://archive docker compose --profile archive up -d --wait
#                                                    an S3 server as well, and backups to it
#   docker compose run --rm apply                    the topics, users and schemas of ./ottla.yaml
# A container in the network ottla_default reaches the brokers at broker-1:9092, broker-2:9092 and
# broker-3:9092. Ports are published on loopback alone, since nothing here asks who a client is.
# Nodes prove to each other with certificates that they belong to the cluster.
# Data stays in volumes until 'docker compose down -v'. More in docs/deploy/containers.md.
name: ottla

x-node: &node
  image: ${OTTLA_IMAGE:-ottla:latest}
  extends:
    file: deploy/compose/pull.yml
    service: default${OTTLA_IMAGE:+-replaced}
  restart: unless-stopped
  # A drain takes seconds: leaders move, the log is flushed.
  stop_grace_period: 60s
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  logging: &logging
    driver: json-file
    options:
      max-size: 20m
      max-file: "3"
  healthcheck:
    # Not urllib: it obeys the http_proxy that Docker may set, and its import costs 0.1 s of CPU.
    test:
      - CMD
      - python
      - -c
      - |
        import socket, sys
        node = socket.create_connection(("127.0.0.1", 9404), timeout=4)
        node.sendall(b"GET /health/ready HTTP/1.1\r\nHost: 127.0.0.1:9404\r\n\r\n")
        status = node.makefile().readline()
        sys.exit(None if " 200 " in status else status)
    interval: 5s
    timeout: 5s
    retries: 6
    start_period: 60s

x-settings: &settings
  # Any 22 characters of 'ottla-server --new-cluster-id'; fixed once the volumes have data.
  OTTLA_CLUSTER_ID: ${OTTLA_CLUSTER_ID:-b3R0bGEtY29tcG9zZS0wMQ}
  OTTLA_CONTROLLER_QUORUM_VOTERS: 101@controller-1:29092,102@controller-2:29092,103@controller-3:29092
  OTTLA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: controller-1:19092,controller-2:19092,controller-3:19092
  OTTLA_SETTINGS_SHARED: "true" # brokers and controllers both receive this block
  OTTLA_HTTP_LISTENER: 0.0.0.0:9404
  OTTLA_DEFAULT_REPLICATION_FACTOR: 3
  OTTLA_MIN_INSYNC_REPLICAS: 2
  OTTLA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  OTTLA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  # 'ottla topic undelete' can bring back a deleted topic for a day.
  OTTLA_OTTLA_TOPIC_UNDELETE_MS: 86400000
  OTTLA_LOG_FORMAT: ${OTTLA_LOG_FORMAT:-text}

# See deploy/compose/certificates.sh.
x-certificates: &certificates
  OTTLA_INTERNAL_SSL_CERTIFICATE_LOCATION: /certificates/node.pem
  OTTLA_INTERNAL_SSL_KEY_LOCATION: /certificates/node.key
  OTTLA_INTERNAL_SSL_CA_LOCATION: /certificates/ca.pem
  OTTLA_INTERNAL_SSL_NODE_NAME_REQUIRED: "true"

x-controller: &controller
  OTTLA_PROCESS_ROLES: controller
  OTTLA_INTERNAL_LISTENER: 0.0.0.0:19092
  OTTLA_RAFT_LISTENER: 0.0.0.0:29092

x-broker: &broker
  OTTLA_PROCESS_ROLES: broker
  OTTLA_INTERNAL_LISTENER: 0.0.0.0:19092
  OTTLA_LISTENERS: INSIDE://0.0.0.0:9092,OUTSIDE://0.0.0.0:9094
  OTTLA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
  # Clients need no certificate: only this network reaches INSIDE, and OUTSIDE is published on loopback.
  OTTLA_ALLOW_PLAINTEXT: "true"
  # The same holds for the console and the HTTP API. Remove this before you publish them elsewhere.
  OTTLA_HTTP_PUBLISHED_ON_LOOPBACK: "true"
  # Other containers of this network reach the schema registry under these names.
  OTTLA_HTTP_ALLOWED_HOSTS: broker-1,broker-2,broker-3
  # Without a URL there is no archive. The other defaults lead to the service s3.
  OTTLA_OTTLA_ARCHIVE_URL: "${OTTLA_ARCHIVE_URL:-}"
  AWS_ENDPOINT_URL: ${OTTLA_S3_ENDPOINT:-http://s3:8333}
  AWS_REGION: ${OTTLA_S3_REGION:-us-east-1}
  AWS_ACCESS_KEY_ID: &s3-key-id ${OTTLA_S3_KEY_ID:-ottla}
  AWS_SECRET_ACCESS_KEY: &s3-secret ${OTTLA_S3_SECRET:-only-for-this-machine}

x-controller-limits: &controller-limits
  resources:
    limits:
      cpus: "1.0"
      memory: 512M
      pids: 256

x-broker-limits: &broker-limits
  resources:
    limits:
      cpus: "${OTTLA_BROKER_CPUS:-1.0}"
      memory: ${OTTLA_BROKER_MEMORY:-1G}
      pids: 512

services:
  # Creates the certificates of the nodes, and keeps them.
  certificates:
    <<: *node
    # Every node depends on this service, so it alone builds the image. Parallel builds of one tag
    # fail with "image already exists" on newer engines.
    build:
      context: .
      dockerfile: deploy/Dockerfile
      args:
        PIP_INDEX_URL: ${PIP_INDEX_URL:-}
        PIP_EXTRA_INDEX_URL: ${PIP_EXTRA_INDEX_URL:-}
        PIP_TRUSTED_HOST: ${PIP_TRUSTED_HOST:-}
    restart: "no"
    user: "0:0"
    cap_add: &prepares-volumes
      - CHOWN
      - DAC_OVERRIDE
    network_mode: none
    entrypoint: [sh, /certificates.sh]
    healthcheck:
      disable: true
    volumes:
      - ./deploy/compose/certificates.sh:/certificates.sh:ro
      - authority:/authority
      - controller-1-certificates:/nodes/controller-1
      - controller-2-certificates:/nodes/controller-2
      - controller-3-certificates:/nodes/controller-3
      - broker-1-certificates:/nodes/broker-1
      - broker-2-certificates:/nodes/broker-2
      - broker-3-certificates:/nodes/broker-3
    deploy: *controller-limits

  # Runs once: prepares the controllers' empty volumes, and refuses when only some are empty.
  format-controllers:
    <<: *node
    restart: "no"
    user: "0:0"
    cap_add: *prepares-volumes
    network_mode: none
    entrypoint: [sh, /format-controllers.sh]
    healthcheck:
      disable: true
    environment:
      <<: [*settings, *controller]
      OTTLA_ADVERTISED_INTERNAL_LISTENER: controller-1:19092
      OTTLA_ALLOW_PLAINTEXT: "true" # it opens no port
    volumes:
      - ./deploy/compose/format-controllers.sh:/format-controllers.sh:ro
      - controller-1:/controllers/1
      - controller-2:/controllers/2
      - controller-3:/controllers/3
    deploy: *controller-limits

  controller-1: &controller-service
    <<: *node
    depends_on:
      format-controllers: &completed
        condition: service_completed_successfully
      certificates: *completed
    environment:
      <<: [*settings, *certificates, *controller]
      OTTLA_NODE_ID: 101
      OTTLA_ADVERTISED_INTERNAL_LISTENER: controller-1:19092
    volumes:
      - controller-1:/var/lib/ottla
      - controller-1-certificates:/certificates:ro
    deploy: *controller-limits

  controller-2:
    <<: *controller-service
    environment:
      <<: [*settings, *certificates, *controller]
      OTTLA_NODE_ID: 102
      OTTLA_ADVERTISED_INTERNAL_LISTENER: controller-2:19092
    volumes:
      - controller-2:/var/lib/ottla
      - controller-2-certificates:/certificates:ro

  controller-3:
    <<: *controller-service
    environment:
      <<: [*settings, *certificates, *controller]
      OTTLA_NODE_ID: 103
      OTTLA_ADVERTISED_INTERNAL_LISTENER: controller-3:19092
    volumes:
      - controller-3:/var/lib/ottla
      - controller-3-certificates:/certificates:ro

  broker-1: &broker-service
    <<: *node
    depends_on:
      controller-1: &started
        condition: service_started
      controller-2: *started
      controller-3: *started
    environment:
      <<: [*settings, *certificates, *broker]
      OTTLA_NODE_ID: 1
      OTTLA_ADVERTISED_LISTENERS: INSIDE://broker-1:9092,OUTSIDE://127.0.0.1:${OTTLA_PORT_1:-9092}
      OTTLA_ADVERTISED_INTERNAL_LISTENER: broker-1:19092
      OTTLA_HTTP_ADVERTISED_URL: http://127.0.0.1:${OTTLA_HTTP_PORT_1:-9404}
    ports:
      - 127.0.0.1:${OTTLA_PORT_1:-9092}:9094
      - 127.0.0.1:${OTTLA_HTTP_PORT_1:-9404}:9404
    volumes:
      - broker-1:/var/lib/ottla
      - broker-1-certificates:/certificates:ro
    deploy: *broker-limits

  broker-2:
    <<: *broker-service
    environment:
      <<: [*settings, *certificates, *broker]
      OTTLA_NODE_ID: 2
      OTTLA_ADVERTISED_LISTENERS: INSIDE://broker-2:9092,OUTSIDE://127.0.0.1:${OTTLA_PORT_2:-9093}
      OTTLA_ADVERTISED_INTERNAL_LISTENER: broker-2:19092
      OTTLA_HTTP_ADVERTISED_URL: http://127.0.0.1:${OTTLA_HTTP_PORT_2:-9405}
    ports:
      - 127.0.0.1:${OTTLA_PORT_2:-9093}:9094
      - 127.0.0.1:${OTTLA_HTTP_PORT_2:-9405}:9404
    volumes:
      - broker-2:/var/lib/ottla
      - broker-2-certificates:/certificates:ro

  broker-3:
    <<: *broker-service
    environment:
      <<: [*settings, *certificates, *broker]
      OTTLA_NODE_ID: 3
      OTTLA_ADVERTISED_LISTENERS: INSIDE://broker-3:9092,OUTSIDE://127.0.0.1:${OTTLA_PORT_3:-9094}
      OTTLA_ADVERTISED_INTERNAL_LISTENER: broker-3:19092
      OTTLA_HTTP_ADVERTISED_URL: http://127.0.0.1:${OTTLA_HTTP_PORT_3:-9406}
    ports:
      - 127.0.0.1:${OTTLA_PORT_3:-9094}:9094
      - 127.0.0.1:${OTTLA_HTTP_PORT_3:-9406}:9404
    volumes:
      - broker-3:/var/lib/ottla
      - broker-3-certificates:/certificates:ro

  # Runs only on request. See docs/operate/topics-as-code.md.
  apply:
    <<: *node
    profiles: [apply]
    restart: "no"
    entrypoint: [ottla, apply, --development, --execute, --wait, 2m]
    command: [ottla.yaml]
    working_dir: /apply
    healthcheck:
      disable: true
    environment:
      OTTLA_BOOTSTRAP: broker-1:9092,broker-2:9092,broker-3:9092
      OTTLA_SCHEMA_REGISTRY: http://broker-1:9404
    volumes:
      - ${OTTLA_APPLY_FOLDER:-.}:/apply:ro
    deploy: *controller-limits

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    # Its health check, and Grafana's questions to it, are no business of a proxy for the internet.
    environment: &no-proxy
      http_proxy: ""
      HTTP_PROXY: ""
    ports:
      - 127.0.0.1:${PROMETHEUS_PORT:-9090}:9090
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - prometheus:/prometheus
    logging: *logging
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9090/-/ready"]
      interval: 5s
      timeout: 5s
      retries: 6
      start_period: 30s
    deploy:
      resources:
        limits:
          cpus: "1.0"
          memory: 512M

  grafana:
    profiles: [dashboards]
    image: grafana/grafana:12.1.1
    restart: unless-stopped
    depends_on:
      prometheus:
        condition: service_healthy
    environment:
      <<: *no-proxy
      # Whoever can reach the port, on this machine alone, may look; changing needs the login.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/cluster.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    ports:
      - 127.0.0.1:${GRAFANA_PORT:-3000}:3000
    volumes:
      - ./deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deploy/grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    logging: *logging
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:3000/api/health"]
      interval: 5s
      timeout: 5s
      retries: 6
      start_period: 60s
    deploy:
      resources:
        limits:
          cpus: "1.0"
          memory: 512M

  # For trying backups and tiered storage. It shares the brokers' disk, so it is no second copy.
  s3:
    profiles: [archive]
    image: chrislusf/seaweedfs:4.17
    restart: unless-stopped
    command:
      - server
      - -s3
      # Only the S3 port asks for the key, so the other servers stay inside the container.
      - -ip=127.0.0.1
      - -ip.bind=127.0.0.1
      - -s3.ip.bind=0.0.0.0
      - -s3.port.iceberg=0
      - -master.peers=none
      - -master.telemetry=false
      - -master.volumePreallocate=false
    environment:
      <<: *no-proxy
      AWS_ACCESS_KEY_ID: *s3-key-id
      AWS_SECRET_ACCESS_KEY: *s3-secret
    ports:
      - 127.0.0.1:${OTTLA_S3_PORT:-8333}:8333
    volumes:
      - s3:/data
    logging: *logging
    healthcheck:
      # The first check that reaches the server creates the bucket.
      test:
        - CMD-SHELL
        - >-
          wget -q -O /dev/null http://127.0.0.1:8333/healthz &&
          { wget -q -O /dev/null http://127.0.0.1:8888/buckets/archive/ ||
          echo 's3.bucket.create -name archive' | weed shell -master=127.0.0.1:9333; }
      interval: 5s
      timeout: 20s
      retries: 6
      start_period: 60s
    deploy:
      resources:
        limits:
          cpus: "1.0"
          memory: 1G

volumes:
  controller-1:
  controller-2:
  controller-3:
  broker-1:
  broker-2:
  broker-3:
  authority:
  controller-1-certificates:
  controller-2-certificates:
  controller-3-certificates:
  broker-1-certificates:
  broker-2-certificates:
  broker-3-certificates:
  prometheus:
  grafana:
  s3:
