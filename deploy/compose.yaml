# Three replicas on one machine, for tests. Their advertised names (--advertise) resolve only inside the Compose
# network. From the host, query one replica at a time: epaxos status --no-learn --url http://127.0.0.1:7001
name: epaxos
services:
  a:
    image: epaxos
    command: replica --id 0 --peers a:7100,b:7100,c:7100 --advertise http://a:7000 --redis 0.0.0.0:6379
    environment:
      - "EPAXOS_SECRET=${EPAXOS_SECRET:?set it to a long random string}"
    ports:
      - "127.0.0.1:7001:7000"
      - "127.0.0.1:6401:6379"
    volumes:
      - data-a:/data
    restart: unless-stopped
    stop_grace_period: 30s
  b:
    image: epaxos
    command: replica --id 1 --peers a:7100,b:7100,c:7100 --advertise http://b:7000 --redis 0.0.0.0:6379
    environment:
      - "EPAXOS_SECRET=${EPAXOS_SECRET:?set it to a long random string}"
    ports:
      - "127.0.0.1:7002:7000"
      - "127.0.0.1:6402:6379"
    volumes:
      - data-b:/data
    restart: unless-stopped
    stop_grace_period: 30s
  c:
    image: epaxos
    command: replica --id 2 --peers a:7100,b:7100,c:7100 --advertise http://c:7000 --redis 0.0.0.0:6379
    environment:
      - "EPAXOS_SECRET=${EPAXOS_SECRET:?set it to a long random string}"
    ports:
      - "127.0.0.1:7003:7000"
      - "127.0.0.1:6403:6379"
    volumes:
      - data-c:/data
    restart: unless-stopped
    stop_grace_period: 30s
# Compose would read a volume name of one letter as a Windows drive.
volumes:
  data-a:
  data-b:
  data-c:
