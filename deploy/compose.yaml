# Three replicas on one machine, for tests. Their advertised names resolve only inside the Compose network. From the
# host, query one replica at a time: epaxos status --no-learn --url https://127.0.0.1:7001 --tls-ca ca.crt
name: epaxos
x-replica: &replica
  image: epaxos
  depends_on:
    certs:
      condition: service_completed_successfully
  environment:
    - "EPAXOS_SECRET=${EPAXOS_SECRET:?set it to a long random string}"
  # This script precedes the program in PATH, also for `docker compose exec`.
  configs:
    - source: epaxos
      target: /usr/local/sbin/epaxos
      mode: 0555
  # The check of the image knows nothing of TLS. This read needs a ready replica too.
  healthcheck:
    test: [CMD, epaxos, keys, health-check]
  restart: unless-stopped
  stop_grace_period: 30s
services:
  # Only a new cluster gets a certificate, so an upgrade never switches TLS on.
  certs:
    image: epaxos
    entrypoint:
      - sh
      - -ec
      - |
        for file in /data/a.crt /replicas/*/identity.json; do [ ! -e "$$file" ] || exit 0; done
        epaxos certs /data a,b,c --days 3650
        rm /data/ca.key
    network_mode: none
    volumes:
      - certs:/data
      - data-a:/replicas/a:ro
      - data-b:/replicas/b:ro
      - data-c:/replicas/c:ro
  a:
    <<: *replica
    hostname: a
    command: replica --id 0 --peers a:7100,b:7100,c:7100 --redis 0.0.0.0:6379
    ports:
      - "127.0.0.1:7001:7000"
      - "127.0.0.1:6401:6379"
    volumes:
      - data-a:/data
      - certs:/certs:ro
  b:
    <<: *replica
    hostname: b
    command: replica --id 1 --peers a:7100,b:7100,c:7100 --redis 0.0.0.0:6379
    ports:
      - "127.0.0.1:7002:7000"
      - "127.0.0.1:6402:6379"
    volumes:
      - data-b:/data
      - certs:/certs:ro
  c:
    <<: *replica
    hostname: c
    command: replica --id 2 --peers a:7100,b:7100,c:7100 --redis 0.0.0.0:6379
    ports:
      - "127.0.0.1:7003:7000"
      - "127.0.0.1:6403:6379"
    volumes:
      - data-c:/data
      - certs:/certs:ro
configs:
  epaxos:
    content: |
      #!/bin/sh
      scheme=http
      if [ -e /certs/a.crt ]; then
        scheme=https
        export EPAXOS_TLS_CA=/certs/ca.crt EPAXOS_TLS_CERT=/certs/a.crt EPAXOS_TLS_KEY=/certs/a.key
      fi
      export EPAXOS_URL=$$scheme://127.0.0.1:7000 EPAXOS_ADVERTISE=$$scheme://$$HOSTNAME:7000
      exec /usr/local/bin/epaxos "$$@"
# Compose 5.5 would read a volume name of one letter as a Windows drive.
volumes:
  certs:
  data-a:
  data-b:
  data-c:
