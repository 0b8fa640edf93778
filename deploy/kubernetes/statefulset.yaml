# One StatefulSet spans all zones. With one per zone, an update would restart three replicas at once.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  replicas: 3
  serviceName: quorate
  podManagementPolicy: Parallel # creating the cluster requires all seeds; updates are still rolling
  minReadySeconds: 0 # keep at 0: readiness already gates the rollout, and pods within this period would be replaced together
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quorate}
    spec:
      terminationGracePeriodSeconds: 120 # on SIGTERM, the node drains its clients and flushes its memtables
      automountServiceAccountToken: false
      enableServiceLinks: false # service link variables would have the same QUORATE_ prefix as settings
      securityContext:
        runAsNonRoot: true
        runAsUser: 7000
        runAsGroup: 7000
        fsGroup: 7000
        fsGroupChangePolicy: OnRootMismatch # avoids changing the ownership of every file at each start
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: 3 # wait for a third zone instead of permanently placing two replicas in one
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # ignore zones whose machines are all tainted
          labelSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway # a full machine must not block scheduling on the others
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
      containers:
        - name: quorate
          image: quorate # set the registry and tag in your kustomization
          ports:
            - {name: internode, containerPort: 7000}
            - {name: cql, containerPort: 9042}
            - {name: client, containerPort: 9160}
            - {name: monitoring, containerPort: 9180}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}

            # Node settings; see docs/reference/settings.md.
            - {name: QUORATE_LISTEN_ADDRESS, value: 0.0.0.0}
            - name: QUORATE_ADVERTISE_ADDRESS
              value: $(POD_NAME).quorate.$(POD_NAMESPACE).svc
            - name: QUORATE_SEEDS
              value: >-
                quorate-0.quorate.$(POD_NAMESPACE).svc,
                quorate-1.quorate.$(POD_NAMESPACE).svc,
                quorate-2.quorate.$(POD_NAMESPACE).svc
            - name: QUORATE_RACK # Kubernetes 1.35 and later copy this label from the machine to the pod
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - {name: QUORATE_DATA_DIRECTORY, value: /var/lib/quorate/node} # a subdirectory, because root owns the mount point
            - {name: QUORATE_REPLACE_SAME_NAME, value: "true"}
            - {name: QUORATE_INTERNODE_TLS_CERTIFICATE, value: /etc/quorate/tls/tls.crt}
            - {name: QUORATE_INTERNODE_TLS_KEY, value: /etc/quorate/tls/tls.key}
            - {name: QUORATE_INTERNODE_TLS_AUTHORITY, value: /etc/quorate/tls/ca.crt}
            - {name: QUORATE_CLIENT_TLS_CERTIFICATE, value: /etc/quorate/tls/tls.crt}
            - {name: QUORATE_CLIENT_TLS_KEY, value: /etc/quorate/tls/tls.key}
            - name: QUORATE_INITIAL_SUPERUSER
              valueFrom:
                secretKeyRef: {name: quorate-superuser, key: username}
            - name: QUORATE_INITIAL_SUPERUSER_PASSWORD
              valueFrom:
                secretKeyRef: {name: quorate-superuser, key: password}
            - name: QUORATE_REPOSITORIES # see docs/operate/backup.md
              valueFrom:
                secretKeyRef: {name: quorate-backup, key: repositories, optional: true}

            # These let `kubectl exec quorate-0 -- quorate admin status` work without options.
            - {name: QUORATE_HOST, value: $(QUORATE_ADVERTISE_ADDRESS)}
            - {name: QUORATE_TLS_AUTHORITY, value: /etc/quorate/tls/ca.crt}
            - {name: QUORATE_USERNAME, value: $(QUORATE_INITIAL_SUPERUSER)}
            - {name: QUORATE_PASSWORD, value: $(QUORATE_INITIAL_SUPERUSER_PASSWORD)}
          startupProbe: # /live also responds during commit log replay and bootstrap
            httpGet: {scheme: HTTPS, port: monitoring, path: /live}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {scheme: HTTPS, port: monitoring, path: /live}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, port: monitoring, path: /ready}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          resources:
            requests: {cpu: "2", memory: 4Gi}
            limits: {memory: 4Gi} # the node sizes its caches from this; a CPU limit would throttle it for up to 100 ms at a time
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError # `kubectl describe` shows why startup failed
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: tls, mountPath: /etc/quorate/tls, readOnly: true} # do not use subPath, which does not receive renewed certificates
            - {name: backup, mountPath: /etc/quorate/backup, readOnly: true}
      volumes:
        - name: backup # the encryption key and the credentials of the backup repository
          secret: {secretName: quorate-backup, defaultMode: 0440, optional: true}
        - name: tls
          secret: {secretName: quorate-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
