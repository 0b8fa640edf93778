# One set over all zones: three sets would restart three replicas at once.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  replicas: 3
  serviceName: quorate
  podManagementPolicy: Parallel # founding needs all seeds; updates still go pod by pod
  minReadySeconds: 0 # ready means that the next may stop; pods within such a time would be replaced together
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quorate}
    spec:
      terminationGracePeriodSeconds: 120 # on SIGTERM the node sends its clients elsewhere, then flushes
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with QUORATE_, as settings do
      securityContext:
        runAsNonRoot: true
        runAsUser: 7000
        runAsGroup: 7000
        fsGroup: 7000
        fsGroupChangePolicy: OnRootMismatch # else every start walks all files
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: 3 # rather wait for a third zone than keep two replicas in one for good
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor # do not count zones whose machines can never take a pod
          labelSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway # a machine without room must not block all others
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
      containers:
        - name: quorate
          image: quorate # your kustomization says where it is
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

            # Settings of config/quorate.toml.
            - {name: QUORATE_LISTEN_ADDRESS, value: 0.0.0.0}
            - name: QUORATE_ADVERTISE_ADDRESS
              value: $(POD_NAME).quorate.$(POD_NAMESPACE).svc
            - name: QUORATE_SEEDS
              value: >-
                quorate-0.quorate.$(POD_NAMESPACE).svc,
                quorate-1.quorate.$(POD_NAMESPACE).svc,
                quorate-2.quorate.$(POD_NAMESPACE).svc
            - name: QUORATE_RACK # Kubernetes copies this label from the machine since 1.35
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - {name: QUORATE_DATA_DIRECTORY, value: /var/lib/quorate/node} # the top of a volume belongs to root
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

            # So that `kubectl exec quorate-0 -- quorate admin status` needs no options.
            - {name: QUORATE_HOST, value: $(QUORATE_ADVERTISE_ADDRESS)}
            - {name: QUORATE_TLS_AUTHORITY, value: /etc/quorate/tls/ca.crt}
            - {name: QUORATE_USERNAME, value: $(QUORATE_INITIAL_SUPERUSER)}
            - {name: QUORATE_PASSWORD, value: $(QUORATE_INITIAL_SUPERUSER_PASSWORD)}
          startupProbe: # /live answers during replay and joins too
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
            limits: {memory: 4Gi} # the node sizes itself by it; a limit on CPU would stop it for 100 ms at a time
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError # `kubectl describe` says why a start was refused
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: tls, mountPath: /etc/quorate/tls, readOnly: true} # the folder: a subPath is never renewed
      volumes:
        - name: tls
          secret: {secretName: quorate-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
