# The rotation of the CA. plan/test_cases.py describes the keys.
- name: a CA with 151 days left is kept
  ca: {left_days: 151}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: a rotation begins 60 days plus the publish period before expiry
  ca: {left_days: 149}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: begin (the CA expires soon)"]
- name: without clients of the CA a rotation begins 60 days before expiry
  spec: {tls: {mode: Disabled}}
  ca: {left_days: 61}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: a new request begins a rotation
  spec: {tls: {caRotation: {requestedAt: b}}}
  ca: {request: a}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: begin (requested in spec.tls.caRotation)"]
- name: a request is acted on once
  spec: {tls: {caRotation: {requestedAt: b}}}
  ca: {request: b}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: a request replaces a new CA that is not in use yet
  spec: {tls: {caRotation: {requestedAt: b}}}
  ca: {phase: Trusting, request: a}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: begin (requested in spec.tls.caRotation)"]
- name: a request waits until the certificates have been reissued
  spec: {tls: {caRotation: {requestedAt: b}}}
  ca: {phase: Reissuing, request: a}
  not_loaded: [2]
  refreshed: [2]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: member Secrets receive both CAs
  ca: {phase: Trusting}
  outdated_secrets: [2]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["issue certificate orders-member-tls-2"]
- name: the ConfigMap receives both CAs
  ca: {phase: Trusting}
  published_ca: outdated
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["apply ConfigMap orders-ca"]
- name: the publish period waits for the Secrets of FaunaDatabases
  ca: {phase: Trusting}
  outdated_key_secrets: [shop-app]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: an immediate rotation does not wait for the Secrets of FaunaDatabases
  spec: {tls: {caRotation: {requestedAt: b, immediate: true}}}
  ca: {phase: Trusting, request: b, requested: true}
  outdated_key_secrets: [shop-app]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: publish (clients can obtain the new CA)"]
- name: the publish period starts once clients can obtain the CA
  ca: {phase: Trusting}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: publish (clients can obtain the new CA)"]
- name: no switch during the publish period
  ca: {phase: Trusting, published_days_ago: 89}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: switch after the publish period
  ca: {phase: Trusting, published_days_ago: 90}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: switch (every member trusts the new CA)"]
- name: an immediate request skips the publish period
  spec: {tls: {caRotation: {requestedAt: b, immediate: true}}}
  ca: {phase: Trusting, published_days_ago: 0, request: b, requested: true}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: switch (every member trusts the new CA)"]
- name: an automatic rotation ignores an earlier immediate request
  spec: {tls: {caRotation: {requestedAt: b, immediate: true}}}
  ca: {phase: Trusting, published_days_ago: 1, request: b}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: the publish period ends one day before the old CA expires
  ca: {phase: Trusting, published_days_ago: 5, left_days: 0.9}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: switch (every member trusts the new CA)"]
- name: a member that has not loaded its Secret is refreshed
  ca: {phase: Trusting, published_days_ago: 90}
  not_loaded: [2]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["annotate Pod orders-2 (new certificate)"]
- name: a renewed certificate is also refreshed outside a rotation
  not_loaded: [2]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["annotate Pod orders-2 (new certificate)"]
- name: no switch until every member has loaded both CAs
  ca: {phase: Trusting, published_days_ago: 90}
  not_loaded: [2]
  refreshed: [2]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: no switch while a running member does not respond
  ca: {phase: Trusting, published_days_ago: 90}
  unreachable: [3]
  refreshed: [3]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: a member whose pod has not started is not waited for
  ca: {phase: Trusting, published_days_ago: 90}
  unreachable: [3]
  pods: [1, 2, {member_id: 3, phase: Pending, ready: false}]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: switch (every member trusts the new CA)"]
- name: no switch until the backup certificate trusts both CAs
  ca: {phase: Trusting, published_days_ago: 90}
  archiver: {refreshed_for: earlier}
  outdated_secrets: [backup]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: the archiver is refreshed
  ca: {phase: Trusting, published_days_ago: 90}
  archiver: {}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["annotate Pod orders-archive (new certificate)"]
- name: no switch right after the archiver was refreshed
  ca: {phase: Trusting, published_days_ago: 90}
  archiver: {refreshed_for: current, refreshed_at: 995}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: switch once the archiver has had time to load both CAs
  ca: {phase: Trusting, published_days_ago: 90}
  archiver: {refreshed_for: current, refreshed_at: 990}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: switch (every member trusts the new CA)"]
- name: the old CA stays trusted while a member uses its certificate
  ca: {phase: Reissuing}
  not_loaded: [1]
  refreshed: [1]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: the old CA is dropped once every member uses the new one
  ca: {phase: Reissuing}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: drop (every member uses a certificate from the new CA)"]
- name: the rotation is not finished while a member trusts the old CA
  ca: {phase: Dropping}
  not_loaded: [3]
  refreshed: [3]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
- name: the rotation finishes
  ca: {phase: Dropping}
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: finish (no member trusts the old CA)"]
- name: an expired CA signs nothing and is replaced
  ca: {left_days: -10}
  expiring: [1, 2, 3]
  unreachable: [1, 2, 3]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: begin (the CA has expired)"]
- name: an expired CA is switched without waiting
  ca: {phase: Trusting, left_days: -10}
  outdated_secrets: [1, 2, 3]
  unreachable: [1, 2, 3]
  pods: [1, 2, 3]
  pvcs: [1, 2, 3]
  voters: [1, 2, 3]
  actions: ["rotate CA orders-ca: switch (the old CA has expired)"]
