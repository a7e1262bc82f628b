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
      - alert: UmbelRuntimeLate
        expr: max_over_time(umbel_runtime_late[1m]) > 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} is late because of {{ $labels.actor }} {{ $labels.method }}", command: umbel why runtime_late }
      - alert: UmbelRuntimeHung
        expr: max_over_time(umbel_runtime_hung[5m]) > 0
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} has hung in {{ $labels.actor }} {{ $labels.method }}", command: umbel why runtime_hung }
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
  - name: umbel-durable
    rules:
      - alert: UmbelDatabaseOutage
        expr: max by (job) (umbel_durable_outage_seconds) > 60
        labels: { severity: critical }
        annotations: { summary: "Durable actors of {{ $labels.job }} wait for their database", command: umbel why database_outage }
      - alert: UmbelDatabaseWentBack
        expr: sum by (job) (increase(umbel_durable_lost_commits_total[15m])) > 0
        labels: { severity: critical }
        annotations: { summary: "The database of {{ $labels.job }} has lost confirmed commits", command: umbel why database_went_back }
      - alert: UmbelShardsContested
        expr: max by (job) (umbel_attention{rule="shards_contested"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations: { summary: "Another program claims the durable actors of {{ $labels.job }}", command: umbel why shards_contested }
      # All nodes survey the same database. A node that is cut off from it keeps its last figures, so it is left out.
      - alert: UmbelStoredDeadLetters
        expr: max by (job, kind) (umbel_durable_dead_letters and on (job, instance) umbel_durable_outage_seconds == 0) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The durable actors {{ $labels.kind }} of {{ $labels.job }} have dead letters", command: umbel why stored_dead_letters }
      - alert: UmbelFailingMail
        expr: max by (job) (umbel_attention{rule="failing_mail"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "Stored messages of {{ $labels.job }} keep failing", command: umbel why failing_mail }
      - alert: UmbelLateMail
        expr: max by (job, kind) (umbel_durable_mail_late_seconds and on (job, instance) umbel_durable_outage_seconds == 0) > 300
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "Mail to the durable actors {{ $labels.kind }} of {{ $labels.job }} is late", command: umbel durable }
      - alert: UmbelProjectionStalled
        expr: >-
          max by (job, kind, projection) ((umbel_durable_projection_stopped > 0 or umbel_durable_projection_late_seconds > 300)
          and on (job, instance) umbel_durable_outage_seconds == 0)
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The projection {{ $labels.projection }} of {{ $labels.job }} has stopped or is late", command: umbel why projection_stalled }
  - name: umbel-ownership
    rules:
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
      - alert: UmbelNoLease
        expr: umbel_attention{rule="no_lease"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} has a leader, but no lease", command: umbel why no_lease }
      - alert: UmbelNoHolder
        expr: max by (job) (umbel_attention{rule="no_holder"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "Shards of {{ $labels.job }} have no holder", command: umbel why no_holder }
      - alert: UmbelCannotServe
        expr: umbel_attention{rule="cannot_serve"} > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} lacks its database or a link, and leaves its work to others", command: umbel why cannot_serve }
      - alert: UmbelDatabaseUnchecked
        expr: umbel_attention{rule="database_unchecked"} > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} takes no shards, because older nodes cannot read the database", command: umbel why database_unchecked }
      - alert: UmbelLeaseLost
        expr: increase(umbel_leases_lost_total[15m]) > 0
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has lost its lease, so its owned actors were frozen or killed", command: umbel watch member link attention --since 15m }
      - alert: UmbelSecondQuorum
        expr: max by (job) (umbel_attention{rule="second_quorum"}) > 0
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.job }} has two quorums, so owned actors can run twice", command: umbel why second_quorum }
      - alert: UmbelLogWentBack
        expr: max by (job) (umbel_attention{rule="log_went_back"}) > 0
        labels: { severity: critical }
        annotations: { summary: "The shared log of {{ $labels.job }} has lost commands", command: umbel why log_went_back }
      - alert: UmbelOtherDatabase
        expr: max by (job) (umbel_attention{rule="other_database"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "A node of {{ $labels.job }} has another database than the rest", command: umbel why other_database }
      - alert: UmbelVoterMissing
        expr: max by (job) (umbel_attention{rule="voter_missing"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "A voter of {{ $labels.job }} is missing", command: umbel why voter_missing }
      - alert: UmbelQuorumAtRisk
        expr: max by (job) (umbel_attention{rule="quorum_at_risk"}) > 0
        for: 10m
        labels: { severity: critical }
        annotations: { summary: "One more failure of a voter ends the quorum of {{ $labels.job }}", command: umbel why quorum_at_risk }
      - alert: UmbelLeaderChanges
        expr: max by (job) (increase(umbel_leader_changes_total[15m])) > 6
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The voters of {{ $labels.job }} keep changing their leader", command: umbel voters }
      - alert: UmbelVoterSyncSlow
        expr: rate(umbel_voter_sync_micros_total[5m]) / rate(umbel_voter_syncs_total[5m]) > 250000
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "A sync of the journal of {{ $labels.instance }} takes over 250 ms", command: umbel voters }
      - alert: UmbelVoterLogLarge
        expr: umbel_voter_log_bytes > 1e9
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "The journal of {{ $labels.instance }} has over 1 GB", command: umbel voters }
      - alert: UmbelBalancingPaused
        expr: max by (job) (umbel_attention{rule="balancing_paused"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "The balancing of {{ $labels.job }} was left paused", command: umbel why balancing_paused }
      - alert: UmbelMovesStuck
        expr: umbel_moves_in_progress > 0
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has had moves in progress for 15 minutes", command: umbel owned }
      - alert: UmbelMoveLost
        expr: increase(umbel_move_lost_states_total[15m]) + increase(umbel_move_lost_messages_total[15m]) > 0
        labels: { severity: critical }
        annotations: { summary: "A move of {{ $labels.entities }} on {{ $labels.instance }} has lost states or messages", command: umbel why move_lost }
      - alert: UmbelEntityQueue
        expr: umbel_attention{rule="entity_queue"} > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has an entity with a long or full queue", command: umbel why entity_queue }
      - alert: UmbelEntityMessagesRefused
        expr: rate(umbel_entity_messages_refused_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "Messages to {{ $labels.entities }} on {{ $labels.instance }} keep becoming dead letters", command: umbel letters }
      - alert: UmbelEntitiesFail
        expr: rate(umbel_entities_failed_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "Entities of {{ $labels.entities }} on {{ $labels.instance }} keep failing", command: umbel entities }
      - alert: UmbelEntitiesEvicted
        expr: umbel_attention{rule="entities_evicted"} > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} keeps evicting entities", command: umbel why entities_evicted }
  - name: umbel-agents
    rules:
      - alert: UmbelAgents
        expr: max by (job) (umbel_attention{rule="agents"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "The agents of {{ $labels.job }} have a problem", command: umbel why agents }
