# Alerts for Prometheus. They expect one job for each cluster; UmbelNotScraped expects its name to begin with "umbel".
groups:
  - name: umbel
    rules:
      - alert: UmbelNodeDown
        expr: max by (job) (umbel_members{state="down"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "Nodes of {{ $labels.job }} are down or cut off", command: umbel status }
      - alert: UmbelLinkBroken
        expr: umbel_members{state="suspect"} > 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} does not hear a member", command: umbel why suspect_by_some }
      - alert: UmbelLargePacketsDropped
        expr: umbel_attention{rule="large_packets_dropped"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has a path that drops large packets", command: umbel why large_packets_dropped }
      - alert: UmbelLinkLossy
        expr: max_over_time(umbel_attention{rule="link_lossy"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has a link that loses packets", command: umbel why link_lossy }
      - alert: UmbelLaneStalled
        expr: max_over_time(umbel_attention{rule="lane_stalled"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has lanes that stall again and again", command: umbel why lane_stalled }
      - alert: UmbelLinkFlaps
        expr: max_over_time(umbel_attention{rule="link_flaps"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has a link that keeps breaking", command: umbel why link_flaps }
      - alert: UmbelAsksTimeOut
        expr: umbel_attention{rule="asks_time_out"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has a peer to which all asks time out", command: umbel why asks_time_out }
      - alert: UmbelNotScraped
        expr: up{job=~"umbel.*"} == 0
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} serves no metrics", command: umbel status }
      - alert: UmbelCreditUsedUp
        expr: umbel_links_paused > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "A remote actor holds back senders on {{ $labels.instance }}", command: umbel why credit_used_up }
      - alert: UmbelCertificate
        expr: umbel_certificate_expires_seconds < 7 * 86400 unless umbel_certificate_expires_seconds >= umbel_certificate_lifetime_seconds / 4
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "The certificate of {{ $labels.instance }} was not renewed in time", command: umbel why certificate }
      - alert: UmbelAlone
        expr: umbel_attention{rule="alone"} > 0
        for: 5m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} reaches none of its seeds", command: umbel why alone }
      - alert: UmbelLinksRefused
        expr: umbel_attention{rule="links_refused"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has links that are refused", command: umbel why links_refused }
      - alert: UmbelNodePaused
        expr: max_over_time(umbel_attention{rule="node_paused"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} is paused again and again", command: umbel why node_paused }
      - alert: UmbelStuck
        expr: umbel_attention{rule="stuck"} > 0
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} has an actor that is stuck", command: umbel why stuck }
      - alert: UmbelMailboxFull
        expr: umbel_attention{rule="mailbox_full"} > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has a full mailbox", command: umbel why mailbox_full }
      - alert: UmbelRestartsNearLimit
        expr: max_over_time(umbel_attention{rule="restarts_near_limit"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has a supervisor near its limit", command: umbel why restarts_near_limit }
      - alert: UmbelSameFailure
        expr: max_over_time(umbel_attention{rule="same_failure"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has an actor that keeps failing", command: umbel why same_failure }
      - alert: UmbelGaveUp
        expr: umbel_attention{rule="gave_up"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} has a tree that gave up", command: umbel why gave_up }
      - alert: UmbelUnhealthy
        expr: umbel_attention{rule="unhealthy"} > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has an unhealthy instance", command: umbel why unhealthy }
      - alert: UmbelTopicLoses
        expr: max_over_time(umbel_attention{rule="topic_loses"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} loses publications", command: umbel why topic_loses }
      - alert: UmbelDeadLetters
        expr: max_over_time(umbel_attention{rule="dead_letters"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} keeps getting dead letters", command: umbel why dead_letters }
      - alert: UmbelVoterDisk
        expr: umbel_attention{rule="voter_disk"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} cannot write its ownership journal", command: umbel why voter_disk }
      - alert: UmbelNoQuorum
        expr: umbel_attention{rule="no_quorum"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} reaches no leader of the voters", command: umbel why no_quorum }
