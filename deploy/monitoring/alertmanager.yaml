# An example Alertmanager configuration for the alerts of alerts.yaml. Replace the receivers with your own.
route:
  receiver: operations
  group_by: [job, namespace, alertname]
  routes:
    # All alerts of one service form one group, which its owner receives.
    - matchers: ['service_name != ""']
      group_by: [job, namespace, service_name]
      routes:
        - matchers: ['owner = "payments"']
          receiver: payments

inhibit_rules:
  # The deregistration of failed instances continues an outage that was already reported.
  - source_matchers: ['alertname = "RollcallServiceDown"']
    target_matchers: ['alertname = "RollcallServiceGone"']
    equal: [job, namespace, service_name]

receivers:
  - name: operations
    webhook_configs: [{url: "http://127.0.0.1:5001/operations"}]
  - name: payments
    webhook_configs: [{url: "http://127.0.0.1:5001/payments"}]
