# Unit tests of contrib/keyless-alerts.yml. Samples are a minute apart.
rule_files: [keyless-alerts.yml]
tests:
  - name: the first refusal alerts, for an hour
    interval: 1m
    input_series:
      - {series: 'keyless_sessions{instance="a"}', values: 0x90}
      - {series: 'keyless_decisions_total{instance="a",decision="sign"}', values: 1+1x90}
      - {series: 'keyless_decisions_total{instance="a",decision="refuse"}', values: _x10 1x80}
    alert_rule_test:
      - {alertname: KeylessRefusal, eval_time: 9m}
      - alertname: KeylessRefusal
        eval_time: 10m
        exp_alerts: &refusal
          - exp_labels: {instance: a}
            exp_annotations: {summary: "This member refused another member's request; run getauditlog"}
      - {alertname: KeylessRefusal, eval_time: 65m, exp_alerts: *refusal}
      - {alertname: KeylessRefusal, eval_time: 75m}

  - name: the first refusal after a restart alerts, although the counter has its old value
    interval: 1m
    input_series:
      - {series: 'keyless_sessions{instance="a"}', values: 0x19 stale 0x20}
      - {series: 'keyless_decisions_total{instance="a",decision="refuse"}', values: 1x19 stale _x9 1x10}
    alert_rule_test:
      - {alertname: KeylessRefusal, eval_time: 29m}
      - {alertname: KeylessRefusal, eval_time: 30m, exp_alerts: *refusal}

  - name: failed scrapes do not make an old refusal new, and a further refusal alerts
    interval: 1m
    input_series:
      - {series: 'keyless_sessions{instance="a"}', values: 0x9 stale _x9 0x20}
      - {series: 'keyless_decisions_total{instance="a",decision="refuse"}', values: 3x9 stale _x9 3x9 4x10}
    alert_rule_test:
      - {alertname: KeylessRefusal, eval_time: 29m}
      - {alertname: KeylessRefusal, eval_time: 30m, exp_alerts: *refusal}

  - name: a member that answers without its wallet alerts, but not one that is down or has a wallet
    interval: 1m
    input_series:
      - {series: 'up{job="keyless",instance="emptied"}', values: 1x20}
      - {series: 'keyless_members{job="keyless",instance="emptied",wallet="vault"}', values: 3x9 stale}
      - {series: 'up{job="keyless",instance="down"}', values: 0x20}
      - {series: 'up{job="keyless",instance="healthy"}', values: 1x20}
      - {series: 'keyless_members{job="keyless",instance="healthy",wallet="vault"}', values: 3x20}
    alert_rule_test:
      - {alertname: KeylessNoWallet, eval_time: 14m}
      - alertname: KeylessNoWallet
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: keyless, instance: emptied}
            exp_annotations: {summary: "No quorum wallet is loaded; check the wallet volume, then run loadwallet or repairshare"}

  - name: the other rules are silent on a healthy node, and fire once it turns unhealthy
    interval: 1m
    input_series:
      - {series: 'up{job="keyless"}', values: 1x9 0x10}
      - {series: keyless_can_sign, values: 1x9 0x10}
      - {series: keyless_members, values: 3x20}
      - {series: keyless_members_online, values: 3x9 2x10}
      - {series: keyless_members_ready, values: 3x9 1x10}
      - {series: 'keyless_warnings{type="member_suspended"}', values: 0x9 1x10}
      - {series: keyless_backup_outdated, values: 0x9 1x10}
      - {series: keyless_approvals_pending, values: 0x9 1x10}
      - {series: keyless_blames_total, values: 0x9 1x10}
      - {series: keyless_epoch, values: 0x9 1x10}
      - {series: keyless_webhook_lag_seconds, values: 0x9 601x10}
      - {series: keyless_chain_lag_seconds, values: 600x9 7201x10}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 9m}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="KeylessDown"}', value: 1}
          - {labels: '{alertname="KeylessCannotSign"}', value: 1}
          - {labels: '{alertname="KeylessMemberOffline"}', value: 1}
          - {labels: '{alertname="KeylessMemberNotReady"}', value: 1}
          - {labels: '{alertname="KeylessWarning"}', value: 1}
          - {labels: '{alertname="KeylessBackupOutdated"}', value: 1}
          - {labels: '{alertname="KeylessApprovalPending"}', value: 1}
          - {labels: '{alertname="KeylessBlame"}', value: 1}
          - {labels: '{alertname="KeylessSharesChanged"}', value: 1}
          - {labels: '{alertname="KeylessChainStalled"}', value: 1}
          - {labels: '{alertname="KeylessWebhookFails"}', value: 1}
