# Written by `make generate` from deploy/helm/ottla. Change it in an overlay.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ottla-broker
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: ottla
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/name: ottla
---
apiVersion: v1
kind: Service
metadata:
  name: ottla
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: ottla
spec:
  selector:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: ottla
  ports:
  - name: kafka
    port: 9092
    targetPort: kafka
---
apiVersion: v1
kind: Service
metadata:
  name: ottla-broker
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: ottla
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: ottla
  ports:
  - name: http
    port: 9404
    targetPort: http
  - name: internal
    port: 19092
    targetPort: internal
  - name: kafka
    port: 9092
    targetPort: kafka
---
apiVersion: v1
kind: Service
metadata:
  name: ottla-broker-ready
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: ottla
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: ottla
  ports:
  - name: http
    port: 9404
    targetPort: http
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla-broker
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/name: ottla
spec:
  serviceName: ottla-broker
  replicas: 3
  ordinals:
    start: 1
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 0
  selector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/name: ottla
  template:
    metadata:
      labels:
        app.kubernetes.io/component: broker
        app.kubernetes.io/name: ottla
      annotations:
        kubectl.kubernetes.io/default-container: broker
        prometheus.io/port: '9404'
        prometheus.io/scrape: 'true'
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 3690
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/component: broker
            app.kubernetes.io/name: ottla
      initContainers:
      - name: certificate
        image: ottla
        imagePullPolicy: IfNotPresent
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        restartPolicy: Always
        command:
        - sh
        - /scripts/certificate.sh
        env:
        - name: OTTLA_NODE_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
        startupProbe:
          exec:
            command:
            - test
            - -e
            - /certificates/tls.key
          initialDelaySeconds: 32
          periodSeconds: 2
          timeoutSeconds: 10
          failureThreshold: 1800
        resources:
          requests:
            cpu: 5m
            memory: 16Mi
          limits:
            cpu: 100m
            memory: 32Mi
        volumeMounts:
        - name: scripts
          mountPath: /scripts
        - name: secrets
          mountPath: /secrets
        - name: certificate
          mountPath: /certificates
      containers:
      - name: broker
        image: ottla
        imagePullPolicy: IfNotPresent
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        envFrom:
        - configMapRef:
            name: ottla-settings
        env:
        - name: OTTLA_PROCESS_ROLES
          value: broker
        - name: OTTLA_NODE_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
        - name: POD
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: OTTLA_ADVERTISED_INTERNAL_LISTENER
          value: $(POD).ottla-broker:19092
        - name: OTTLA_BROKER_RACK
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: OTTLA_LISTENERS
          value: PLAINTEXT://0.0.0.0:9092
        - name: OTTLA_ADVERTISED_LISTENERS
          value: PLAINTEXT://$(POD).ottla-broker.$(NAMESPACE).svc:9092
        - name: OTTLA_ALLOW_PLAINTEXT
          value: 'true'
        - name: OTTLA_SETTINGS_SHARED
          value: 'true'
        ports:
        - name: http
          containerPort: 9404
        - name: internal
          containerPort: 19092
        - name: kafka
          containerPort: 9092
        lifecycle:
          preStop:
            exec:
              command:
              - python
              - -m
              - ottla_server.kubernetes
              - wait-to-stop
              - ottla-broker-ready
              - '3600'
        startupProbe:
          httpGet:
            path: /health/live
            port: http
          periodSeconds: 5
          timeoutSeconds: 4
          failureThreshold: 120
          terminationGracePeriodSeconds: 60
        livenessProbe:
          httpGet:
            path: /health/live
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
          terminationGracePeriodSeconds: 60
        readinessProbe:
          httpGet:
            path: /health/serving?after=ready
            port: http
          periodSeconds: 5
          timeoutSeconds: 4
          failureThreshold: 2
        resources:
          limits:
            cpu: '2'
            memory: 2Gi
          requests:
            cpu: '1'
            memory: 1Gi
        volumeMounts:
        - name: data
          mountPath: /var/lib/ottla
        - name: certificate
          mountPath: /certificates
          readOnly: true
        - name: tmp
          mountPath: /tmp
      volumes:
      - name: tmp
        emptyDir: {}
      - name: certificate
        emptyDir:
          medium: Memory
          sizeLimit: 1Mi
      - name: scripts
        configMap:
          name: ottla-scripts
      - name: secrets
        projected:
          sources:
          - secret:
              name: ottla-broker-1
              optional: true
              items:
              - key: ca.crt
                path: 1/ca.crt
              - key: tls.crt
                path: 1/tls.crt
              - key: tls.key
                path: 1/tls.key
          - secret:
              name: ottla-broker-2
              optional: true
              items:
              - key: ca.crt
                path: 2/ca.crt
              - key: tls.crt
                path: 2/tls.crt
              - key: tls.key
                path: 2/tls.key
          - secret:
              name: ottla-broker-3
              optional: true
              items:
              - key: ca.crt
                path: 3/ca.crt
              - key: tls.crt
                path: 3/tls.crt
              - key: tls.key
                path: 3/tls.key
          - secret:
              name: ottla-broker-4
              optional: true
              items:
              - key: ca.crt
                path: 4/ca.crt
              - key: tls.crt
                path: 4/tls.crt
              - key: tls.key
                path: 4/tls.key
          - secret:
              name: ottla-broker-5
              optional: true
              items:
              - key: ca.crt
                path: 5/ca.crt
              - key: tls.crt
                path: 5/tls.crt
              - key: tls.key
                path: 5/tls.key
          - secret:
              name: ottla-broker-6
              optional: true
              items:
              - key: ca.crt
                path: 6/ca.crt
              - key: tls.crt
                path: 6/tls.crt
              - key: tls.key
                path: 6/tls.key
          - secret:
              name: ottla-broker-7
              optional: true
              items:
              - key: ca.crt
                path: 7/ca.crt
              - key: tls.crt
                path: 7/tls.crt
              - key: tls.key
                path: 7/tls.key
          - secret:
              name: ottla-broker-8
              optional: true
              items:
              - key: ca.crt
                path: 8/ca.crt
              - key: tls.crt
                path: 8/tls.crt
              - key: tls.key
                path: 8/tls.key
          - secret:
              name: ottla-broker-9
              optional: true
              items:
              - key: ca.crt
                path: 9/ca.crt
              - key: tls.crt
                path: 9/tls.crt
              - key: tls.key
                path: 9/tls.key
          - secret:
              name: ottla-broker-10
              optional: true
              items:
              - key: ca.crt
                path: 10/ca.crt
              - key: tls.crt
                path: 10/tls.crt
              - key: tls.key
                path: 10/tls.key
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
      labels:
        app.kubernetes.io/name: ottla
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 100Gi
