global:
  scrape_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  # A secured node needs this user, with DESCRIBE on the cluster. An open one ignores it.
  - job_name: thalweg
    basic_auth: {username: prometheus, password_file: password}
    static_configs:
      - targets: ["thalweg:9644"]
  # This finds the workers of a service `thalweg-flow` that have --metrics 0.0.0.0:9645, if there are any.
  - job_name: thalweg-flow
    dns_sd_configs:
      - {names: [thalweg-flow], type: A, port: 9645}
