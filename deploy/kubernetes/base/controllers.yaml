# Written by `make generate` from deploy/helm/ottla. Change it in an overlay.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ottla-controller
  labels:
    app.kubernetes.io/component: controller
    app.kubernetes.io/name: ottla
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: controller
      app.kubernetes.io/name: ottla
---
apiVersion: v1
kind: Service
metadata:
  name: ottla-controller
  labels:
    app.kubernetes.io/component: controller
    app.kubernetes.io/name: ottla
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: controller
    app.kubernetes.io/name: ottla
  ports:
  - name: http
    port: 9404
    targetPort: http
  - name: internal
    port: 19092
    targetPort: internal
  - name: raft
    port: 29092
    targetPort: raft
---
apiVersion: v1
kind: Service
metadata:
  name: ottla-controller-ready
  labels:
    app.kubernetes.io/component: controller
    app.kubernetes.io/name: ottla
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/component: controller
    app.kubernetes.io/name: ottla
  ports:
  - name: http
    port: 9404
    targetPort: http
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla-controller
  labels:
    app.kubernetes.io/component: controller
    app.kubernetes.io/name: ottla
spec:
  serviceName: ottla-controller
  replicas: 3
  ordinals:
    start: 101
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 0
  selector:
    matchLabels:
      app.kubernetes.io/component: controller
      app.kubernetes.io/name: ottla
  template:
    metadata:
      labels:
        app.kubernetes.io/component: controller
        app.kubernetes.io/name: ottla
      annotations:
        kubectl.kubernetes.io/default-container: controller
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
            app.kubernetes.io/component: controller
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
      - name: controller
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
          value: controller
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
          value: $(POD).ottla-controller:19092
        - name: OTTLA_RAFT_LISTENER
          value: 0.0.0.0:29092
        - name: OTTLA_SETTINGS_SHARED
          value: 'true'
        ports:
        - name: http
          containerPort: 9404
        - name: internal
          containerPort: 19092
        - name: raft
          containerPort: 29092
        lifecycle:
          preStop:
            exec:
              command:
              - python
              - -m
              - ottla_server.kubernetes
              - wait-to-stop
              - ottla-controller-ready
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
            path: /health/ready
            port: http
          periodSeconds: 5
          timeoutSeconds: 4
          failureThreshold: 2
        resources:
          limits:
            cpu: '1'
            memory: 512Mi
          requests:
            cpu: 250m
            memory: 256Mi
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
              name: ottla-controller-101
              optional: true
              items:
              - key: ca.crt
                path: 101/ca.crt
              - key: tls.crt
                path: 101/tls.crt
              - key: tls.key
                path: 101/tls.key
          - secret:
              name: ottla-controller-102
              optional: true
              items:
              - key: ca.crt
                path: 102/ca.crt
              - key: tls.crt
                path: 102/tls.crt
              - key: tls.key
                path: 102/tls.key
          - secret:
              name: ottla-controller-103
              optional: true
              items:
              - key: ca.crt
                path: 103/ca.crt
              - key: tls.crt
                path: 103/tls.crt
              - key: tls.key
                path: 103/tls.key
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
          storage: 10Gi
