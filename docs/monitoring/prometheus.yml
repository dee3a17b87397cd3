# Scrapes a Covey cluster. docs/guides/monitoring.md says how to create the two credential
# files. Paths are relative to this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Use one job per cluster, with a name that starts with "covey". List every node, not a
  # load balancer: each node reports only its own work.
  - job_name: covey
    scheme: https
    tls_config:
      ca_file: covey-ca.pem
    authorization:
      credentials_file: covey.token
    static_configs:
      - targets: [node-1:7070, node-2:7070, node-3:7070]
