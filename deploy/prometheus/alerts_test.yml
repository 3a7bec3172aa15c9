# promtool test rules alerts_test.yml. Samples are one minute apart. Each check lists all alerts that fire.
rule_files: [alerts.yml]
tests:
  - name: a lasting loss of redundancy, and the recovery
    interval: 1m
    input_series:
      - {series: 'twofold_peer_degraded{peer="car"}', values: 0x4 1x20 0x20}
      - {series: 'twofold_peer_paths_down{peer="car"}', values: 0x4 1x20 0x20}
      - {series: 'twofold_peer_single_leg_seconds_total{peer="car"}', values: 0x4 0+60x20 1260x20}
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TwofoldPeerDegraded"}', value: 1}
      - expr: *firing
        eval_time: 27m
        exp_samples: []
  - name: two relays with one key, in a rolling update and then for good
    interval: 1m
    input_series:
      - {series: twofold_relay_key_in_use, values: 1x4 0x4 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="TwofoldRelayKeyInUse"}', value: 1}
  - name: a flapping route
    interval: 1m
    input_series:
      - {series: 'twofold_peer_degraded{peer="car"}', values: 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0x20}
      - {series: 'twofold_peer_single_leg_seconds_total{peer="car"}', values: 0+30x19 600x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 19m
        exp_samples:
          - {labels: '{alertname="TwofoldPeerUnstable"}', value: 1}
      - expr: *firing
        eval_time: 40m
        exp_samples: []
  - name: one of three uplinks fails and another is lossy
    interval: 1m
    input_series:
      - {series: 'twofold_peer_degraded{peer="car"}', values: 0x40}
      - {series: 'twofold_peer_paths_down{peer="car"}', values: 1x20 0x20}
      - {series: 'twofold_route_rescues_total{peer="car",route="stream"}', values: 0+30x20 605+5x20}
      - {series: 'twofold_route_first_arrivals_total{peer="car",route="stream"}', values: 0+100x41}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TwofoldPathDown"}', value: 1}
          - {labels: '{alertname="TwofoldRouteLossy"}', value: 1}
      - expr: *firing
        eval_time: 40m
        exp_samples: []
  - name: the home of a mirror goes away
    interval: 1m
    input_series:
      - {series: 'twofold_peer_down{peer="car"}', values: 1x20 0}
      - {series: 'twofold_mirror_homes{state="down"}', values: 1x20 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TwofoldPeerDown"}', value: 1}
          - {labels: '{alertname="TwofoldMirrorDisconnected"}', value: 1}
      - expr: *firing
        eval_time: 21m
        exp_samples: []
  - name: a mirror stalls, and a vehicle was cloned
    interval: 1m
    input_series:
      - {series: 'twofold_mirror_homes{state="stalled"}', values: 1x10 0x10}
      - {series: 'twofold_peer_key_conflict{peer="car"}', values: 1x10 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="TwofoldKeyConflict"}', value: 1}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="TwofoldKeyConflict"}', value: 1}
          - {labels: '{alertname="TwofoldMirrorStalled"}', value: 1}
      - expr: *firing
        eval_time: 12m
        exp_samples: []
  - name: the disk fills
    interval: 1m
    input_series:
      - {series: 'twofold_store_free_bytes', values: 3000-100x30 0x10}
      - {series: 'twofold_store_bytes', values: 0+100x30 3000x10}
      - {series: 'twofold_ready', values: 1x29 0x10}
      - {series: 'twofold_store_write_errors_total', values: 0x29 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TwofoldStoreFilling"}', value: 1}
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="TwofoldStoreFilling"}', value: 1}
          - {labels: '{alertname="TwofoldNotReady"}', value: 1}
          - {labels: '{alertname="TwofoldStoreErrors"}', value: 1}
  - name: a store that holds its free space by shedding messages
    interval: 1m
    input_series:
      - {series: 'twofold_store_free_bytes', values: 3000x20}
      - {series: 'twofold_store_short_of_room', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TwofoldStoreFilling"}', value: 1}
  - name: a slow subscriber and a bad configuration
    interval: 1m
    input_series:
      - {series: 'twofold_subscriber_lag_messages_max', values: 20000x20 500}
      - {series: 'twofold_config_last_reload_successful', values: 0x20 1}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TwofoldSubscriberLagging"}', value: 1}
          - {labels: '{alertname="TwofoldReloadFailed"}', value: 1}
      - expr: *firing
        eval_time: 21m
        exp_samples: []
  - name: a restart, then an outage
    interval: 1m
    input_series:
      - {series: 'up{job="twofold"}', values: 1 0 1 0x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="TwofoldRelayDown"}', value: 1}
  - name: a crowded gateway whose certificate is about to expire
    interval: 1m
    input_series:
      - {series: twofold_websocket_connections, values: 89x9 90x30}
      - {series: twofold_websocket_connections_max, values: 100x40}
      - {series: twofold_websocket_certificate_expiry_timestamp_seconds, values: 605400x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="TwofoldWebSocketsNearLimit"}', value: 1}
          - {labels: '{alertname="TwofoldCertificateExpiring"}', value: 1}
  - name: an MQTT listener and bridge in every kind of trouble
    interval: 1m
    input_series:
      - {series: twofold_mqtt_stalled_clients, values: 0x9 3x30}
      - {series: twofold_bridge_refused_messages, values: 0x9 1x30}
      - {series: twofold_bridge_broker_up, values: 1x9 0x30}
      - {series: twofold_mqtt_accepting, values: 1x9 0x30}
      - {series: twofold_mqtt_sessions, values: 89x9 100x30}
      - {series: twofold_mqtt_sessions_max, values: 100x40}
      - {series: twofold_mqtt_publishes_refused_total, values: 0x9 0+1x30}
      - {series: twofold_mqtt_connects_refused_total, values: 0+1x40}
      - {series: twofold_mqtt_protocol_errors_total, values: 0x40}
      - {series: twofold_mqtt_takeovers_total, values: 0x9 0+60x30}
      - {series: twofold_mqtt_missed_total, values: 0x29 5x10}
      - {series: twofold_mqtt_not_stored_total, values: 0x29 5x10}
      - {series: twofold_mqtt_certificate_expiry_timestamp_seconds, values: 605400x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="TwofoldMqttStalled"}', value: 1}
          - {labels: '{alertname="TwofoldBrokerRefusesMessages"}', value: 1}
          - {labels: '{alertname="TwofoldBrokerUnreachable"}', value: 1}
          - {labels: '{alertname="TwofoldMqttNotAccepting"}', value: 1}
          - {labels: '{alertname="TwofoldMqttSessionsNearLimit"}', value: 1}
          - {labels: '{alertname="TwofoldMqttRefusals"}', value: 1}
          - {labels: '{alertname="TwofoldMqttClientsFailing"}', value: 1}
          - {labels: '{alertname="TwofoldMqttMessagesMissed"}', value: 1}
          - {labels: '{alertname="TwofoldMqttNotStored"}', value: 1}
          - {labels: '{alertname="TwofoldMqttCertificateExpiring"}', value: 1}
  - name: an MQTT client that repeats a refused message, and then stops
    interval: 1m
    input_series:
      - {series: 'twofold_mqtt_refusal_loop{client="backend",user="ops"}', values: 1x5 stale}
    alert_rule_test:
      - alertname: TwofoldMqttRefusalLoop
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, client: backend, user: ops}
            exp_annotations:
              summary: "MQTT client backend keeps repeating a refused message; set [mqtt] refused = drop"
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples: []
  - name: a long drive without Wi-Fi
    interval: 1m
    input_series:
      - {series: 'twofold_peer_held_bytes{peer="depot"}', values: 0+1000x400 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 5h
        exp_samples: []
      - expr: *firing
        eval_time: 370m
        exp_samples:
          - {labels: '{alertname="TwofoldDataHeld"}', value: 1}
      - expr: *firing
        eval_time: 405m
        exp_samples: []
  - name: a refused bridge, whose source is then trimmed
    interval: 1m
    input_series:
      - {series: 'twofold_bridge_stalled_channels{bridge="fleet"}', values: 0x4 1x15 0x30}
      - {series: 'twofold_fleet_peers{state="stalled"}', values: 0x4 1x15 0x30}
      - {series: 'twofold_vehicle_state{peer="car7",state="stalled"}', values: _x5 1x15 stale}
      - {series: 'twofold_vehicle_state{peer="car8",state="offline"}', values: 1x50}
      - {series: 'twofold_bridge_messages_total{bridge="fleet",direction="push",result="lost"}', values: 0x20 7x30}
      - {series: 'twofold_bridge_messages_total{bridge="fleet",direction="push",result="sent"}', values: 0+60x50}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="TwofoldBridgeStalled"}', value: 1}
          - {labels: '{alertname="TwofoldFleetStalled"}', value: 1}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="TwofoldBridgeLostMessages"}', value: 1}
      - expr: *firing
        eval_time: 45m
        exp_samples: []
  - name: each stalled vehicle is named once for both relays
    interval: 1m
    input_series:
      - {series: 'twofold_vehicle_state{peer="car7",state="stalled",instance="a"}', values: 1x20}
      - {series: 'twofold_vehicle_state{peer="car7",state="stalled",instance="b"}', values: 1x20}
      - {series: 'twofold_vehicle_state{peer="car8",state="stalled",instance="a"}', values: 1x3 stale}
      - {series: 'twofold_vehicle_state{peer="car8",state="up",instance="a"}', values: _x4 1x16}
    alert_rule_test:
      - alertname: TwofoldFleetStalled
        eval_time: 10m
        exp_alerts:
          - exp_labels: {peer: car7, severity: warning}
            exp_annotations: {summary: car7 reports a stalled bridge}
  - name: a silent vehicle is named once for both relays, until it returns
    interval: 1m
    input_series:
      - {series: 'twofold_vehicle_last_seen_seconds{peer="car7",instance="a"}', values: 85800+60x30 0x10}
      - {series: 'twofold_vehicle_last_seen_seconds{peer="car7",instance="b"}', values: 85800+60x30 0x10}
      - {series: 'twofold_vehicle_last_seen_seconds{peer="parked",instance="a"}', values: 50000+60x40}
      - {series: 'twofold_vehicle_last_seen_seconds{peer="back-after-the-depot",instance="a"}', values: 90000x2 0x38}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1d])
        eval_time: 15m
        exp_samples: []
      - expr: *firing
        eval_time: 32m
        exp_samples: []
    alert_rule_test:
      - alertname: TwofoldVehicleSilent
        eval_time: 20m
        exp_alerts:
          - exp_labels: {peer: car7, severity: warning}
            exp_annotations: {summary: car7 has been silent for 1d 0h 10m 0s}
  - name: a group works without its relay, and then stalls
    interval: 1m
    input_series:
      - {series: 'twofold_group_state{state="saved"}', values: 1x19 0x20}
      - {series: 'twofold_group_state{state="stalled"}', values: 0x19 1x10 0x10}
      - {series: 'twofold_group_members{state="away"}', values: 2x40}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1d])
        eval_time: 24m
        exp_samples: []
      - expr: *firing
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="TwofoldGroupStalled"}', value: 1}
      - expr: *firing
        eval_time: 35m
        exp_samples: []
  - name: enrollment waits for coverage, and then stalls at both ends
    interval: 1m
    input_series:
      - {series: 'twofold_enrollments{state="waiting"}', values: 1x19 0x20}
      - {series: 'twofold_enrollments{state="stalled"}', values: 0x19 1x10 0x10}
      - {series: twofold_fleet_registry_ok, values: 1x19 0x10 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 24m
        exp_samples: []
      - expr: *firing
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="TwofoldEnrollmentStalled"}', value: 1}
          - {labels: '{alertname="TwofoldRegistryStalled"}', value: 1}
      - expr: *firing
        eval_time: 35m
        exp_samples: []
  - name: faults of vehicles alert once for both relays
    interval: 1m
    input_series:
      - {series: 'twofold_fleet_lost_messages{instance="a"}', values: 7x9 19907x80}
      - {series: 'twofold_fleet_lost_messages{instance="b"}', values: 7x9 19907x80}
      - {series: 'twofold_fleet_full_peers{instance="a"}', values: 0x9 1x10 0x70}
      - {series: 'twofold_fleet_full_peers{instance="b"}', values: 0x9 1x10 0x70}
      - {series: 'twofold_fleet_damaged_peers{instance="a"}', values: 0x9 1x10 0x70}
      - {series: 'twofold_fleet_damaged_peers{instance="b"}', values: 0x9 1x10 0x70}
      - {series: 'twofold_fleet_key_conflicts{instance="a"}', values: 0x9 1x10 0x70}
      - {series: 'twofold_fleet_key_conflicts{instance="b"}', values: 0x9 1x10 0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="TwofoldFleetLostMessages"}', value: 1}
          - {labels: '{alertname="TwofoldFleetStoreFull"}', value: 1}
          - {labels: '{alertname="TwofoldFleetStoreDamaged"}', value: 1}
          - {labels: '{alertname="TwofoldFleetKeyConflict"}', value: 1}
      - expr: *firing
        eval_time: 80m
        exp_samples: []
  - name: refused, absent, misconfigured and renamed vehicles alert once for both relays
    interval: 5m
    input_series:
      - {series: 'twofold_fleet_refused_peers{instance="a"}', values: 0 1x19 0x320}
      - {series: 'twofold_fleet_refused_peers{instance="b"}', values: 0 1x19 0x320}
      - {series: 'twofold_fleet_absent_peers{instance="a"}', values: 0 2x19 0x320}
      - {series: 'twofold_fleet_absent_peers{instance="b"}', values: 0 2x19 0x320}
      - {series: 'twofold_fleet_warning_peers{warning="fallback",instance="a"}', values: 0 1x19 0x320}
      - {series: 'twofold_fleet_warning_peers{warning="fallback",instance="b"}', values: 0 1x19 0x320}
      - {series: 'twofold_fleet_warning_peers{warning="renamed",instance="a"}', values: 0 1 0x328}
      - {series: 'twofold_fleet_warning_peers{warning="renamed",instance="b"}', values: 0 1 0x328}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="TwofoldEnrollmentRefused"}', value: 1}
          - {labels: '{alertname="TwofoldFleetAbsent"}', value: 1}
          - {labels: '{alertname="TwofoldFleetMisconfigured"}', value: 1}
          - {labels: '{alertname="TwofoldFleetRenamed"}', value: 1}
      - expr: *firing
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="TwofoldFleetRenamed"}', value: 1}
      - expr: *firing
        eval_time: 25h
        exp_samples: []
  - name: a vehicle nears and reaches its metered limit
    interval: 1m
    input_series:
      - {series: 'twofold_fleet_warning_peers{warning="metered_high"}', values: 1x19 0x40}
      - {series: 'twofold_fleet_warning_peers{warning="metered_limit"}', values: 0x19 1x19 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="TwofoldFleetMeteredLimit"}', value: 1}
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="TwofoldFleetMeteredLimit"}', value: 1}
      - expr: *firing
        eval_time: 55m
        exp_samples: []
  - name: a restart of the relay is no new loss
    interval: 1m
    input_series:
      - {series: 'twofold_fleet_lost_messages', values: 500x5 _x7 500x10}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1d])
        eval_time: 20m
        exp_samples: []
  - name: half of the fleet drops out
    interval: 1m
    input_series:
      - {series: 'twofold_fleet_connected_peers{instance="a"}', values: 100x9 50x20}
      - {series: 'twofold_fleet_connected_peers{instance="b"}', values: 100x9 50x20}
      - {series: 'twofold_fleet_missing_peers{instance="a"}', values: 30x9 80x20}
      - {series: 'twofold_fleet_missing_peers{instance="b"}', values: 30x9 80x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 13m
        exp_samples:
          - {labels: '{alertname="TwofoldFleetDisconnected"}', value: 1}
  - name: the whole fleet shuts down at once
    interval: 1m
    input_series:
      - {series: 'twofold_fleet_connected_peers', values: 100x9 0x20}
      - {series: 'twofold_fleet_missing_peers', values: 0x30}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1d])
        eval_time: 30m
        exp_samples: []
  - name: the whole fleet is switched off within an hour
    interval: 1m
    input_series:
      - {series: 'twofold_fleet_connected_peers', values: 120x9 120-2x60 0x20}
      - {series: 'twofold_fleet_missing_peers', values: 0x9 0+2x60 120x20}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1d])
        eval_time: 90m
        exp_samples: []
  - name: the fleet moves to another relay
    interval: 1m
    input_series:
      - {series: 'twofold_fleet_connected_peers', values: 100x9 0 100x20}
      - {series: 'twofold_fleet_missing_peers', values: 0x9 100 0x20}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1d])
        eval_time: 30m
        exp_samples: []
  - name: a backend is away, and another channel has none
    interval: 1m
    input_series:
      - {series: twofold_unread_seconds, values: 0+60x20 0x9}
      - {series: twofold_unread_kept_seconds, values: 0+60x20 0x9}
      - {series: twofold_channels_without_reader, values: 1x20 0x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="TwofoldReaderBehind"}', value: 1}
          - {labels: '{alertname="TwofoldNoReader"}', value: 1}
      - expr: *firing
        eval_time: 23m
        exp_samples: []
  - name: read messages fill max_size, a reader holds most of it, and keep_for has a typo
    interval: 1m
    input_series:
      - {series: twofold_store_max_size_bytes, values: 20000x20}
      - {series: twofold_store_bytes, values: 19800x20}
      - {series: twofold_store_free_bytes, values: 200x20}
      - {series: twofold_keep_for_unmatched, values: 1x20}
      - {series: 'twofold_unread_held_ratio{reader="the cursor test"}', values: 0+0.1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="TwofoldNoReader"}', value: 1}
          - {labels: '{alertname="TwofoldReaderFillsStore"}', value: 1}
  - name: without keep_unread, a reader may sleep until half of a limit
    interval: 1m
    input_series:
      - {series: twofold_unread_seconds, values: 0+60x60}
      - {series: twofold_unread_kept_seconds, values: 0x60}
      - {series: twofold_unread_limit_ratio, values: 0+0.02x50 1x9}
      - {series: twofold_unread_deleted_total, values: 0x50 5+5x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 24m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="TwofoldUnreadNearLimit"}', value: 1}
      - expr: *firing
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="TwofoldUnreadNearLimit"}', value: 1}
          - {labels: '{alertname="TwofoldUnreadDeleted"}', value: 1}
  - name: a session and a command expire
    interval: 1m
    input_series:
      - {series: twofold_mqtt_sessions_expired_total, values: 0x5 1x70}
      - {series: twofold_fleet_missed_messages, values: 3x5 4x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="TwofoldMqttSessionExpired"}', value: 1}
          - {labels: '{alertname="TwofoldFleetMissedMessages"}', value: 1}
      - expr: *firing
        eval_time: 70m
        exp_samples: []
  - name: vehicles leave Wi-Fi, lose power and wait for files
    interval: 1m
    input_series:
      - {series: 'twofold_peer_degraded{peer="(other keys)"}', values: 0 1 0 1 0 1 0 1 0 1 0 1 1x20}
      - {series: 'twofold_peer_single_leg_seconds_total{peer="(other keys)"}', values: 0+60x20}
      - {series: 'twofold_peer_paths_down{peer="(other keys)"}', values: 1x20}
      - {series: 'twofold_peer_down{peer="(other keys)"}', values: 1x20}
      - {series: 'twofold_peer_held_bytes{peer="(other keys)"}', values: 1x20}
    promql_expr_test:
      - expr: ALERTS  # not even pending
        eval_time: 14m
        exp_samples: []
