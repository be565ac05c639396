# Prometheus scrape targets and alert rules. To allow unauthenticated scrapes, configure the replicas with
# EPAXOS_OPEN_PATHS=livez,readyz,metrics. Do not give Prometheus the cluster secret: it grants full access.
rule_files:
  - alerts.yaml
scrape_configs:
  # Each cluster or shard needs its own job, with a name that starts with `epaxos`.
  - job_name: epaxos
    # For a cluster without TLS, remove `scheme` and `tls_config`.
    scheme: https
    tls_config:
      ca_file: ca.crt
    static_configs:
      - targets:
          - 10.0.0.1:7000
          - 10.0.0.2:7000
          - 10.0.0.3:7000
