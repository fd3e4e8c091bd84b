# How clients reach members, spec.tls. See test_cases.py for the shorthand.
- name: https under the cluster's own authority - clients find it in a ConfigMap
  spec: {tls: {mode: SelfSigned}}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [apply ConfigMap orders-ca]
- name: the leaves name members only - issued again with what clients call them
  spec: {tls: {mode: SelfSigned}}
  certificate_dns_names: 3
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions:
    - issue certificate orders-member-tls-1
    - issue certificate orders-member-tls-2
    - issue certificate orders-member-tls-3
    - apply ConfigMap orders-ca
- name: a certificate that somebody brings - nothing to make
  spec: {tls: {mode: Secret, secret: {serverSecretName: orders-tls}}}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
- name: it is not there - said, and no member is taken for it
  spec: {tls: {mode: Secret, secret: {serverSecretName: orders-tls}}}
  server_secret_error: does not exist
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}, {member_id: 3, template_hash: GOOD}]
  voters: [1, 2, 3]
  templates: {good: GOOD}
  blocked: [ServerSecretUnusable]
- name: it is not there, and a pod was evicted - back with what can start
  spec: {tls: {mode: Secret, secret: {serverSecretName: orders-tls}}}
  server_secret_error: does not exist
  pvcs: [1, 2, 3]
  pods: [{member_id: 1, template_hash: GOOD}, {member_id: 2, template_hash: GOOD}]
  voters: [1, 2, 3]
  templates: {good: GOOD}
  actions: [create Pod orders-3]
  blocked: [ServerSecretUnusable]
- name: it is not there, and the authority is lost, too - both are said
  spec: {tls: {mode: Secret, secret: {serverSecretName: orders-tls}}}
  server_secret_error: does not exist
  authority: none
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  blocked: [CASecretMissing, ServerSecretUnusable]
