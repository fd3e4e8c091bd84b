# How large volumes are, spec.storage.size. See test_cases.py for the shorthand.
- name: more is asked for - all pvcs at once, under running members
  spec: {storage: {size: 2Gi}}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [resize data-orders-1 to 2Gi, resize data-orders-2 to 2Gi, resize data-orders-3 to 2Gi]
- name: one is not bound yet - it cannot grow, and the others do
  spec: {storage: {size: 2Gi}}
  pvcs: [{member_id: 1, size: 2048Mi}, 2, {member_id: 3, phase: Pending}]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [resize data-orders-2 to 2Gi]
- name: the storage class refused this size - it is not asked again
  spec: {storage: {size: 2Gi}}
  pvcs:
    - {member_id: 1, resize_error: "2Gi: only dynamically provisioned pvc can be resized"}
    - {member_id: 2, resize_error: "1500Mi: only dynamically provisioned pvc can be resized"}
    - 3
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [resize data-orders-2 to 2Gi, resize data-orders-3 to 2Gi]
- name: a volume is larger than asked, as after a restore - it stays so
  pvcs: [{member_id: 1, size: 5Gi}, {member_id: 2, size: 1000G}, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
- name: the API server writes the same size in its own way - nothing to do
  spec: {storage: {size: 1.07T}}
  pvcs: [{member_id: 1, size: 1070G}, {member_id: 2, size: 1070G}, {member_id: 3, size: 1070G}]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
