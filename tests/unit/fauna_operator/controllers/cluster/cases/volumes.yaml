# Volume expansion (spec.storage.size). plan/test_cases.py describes the keys.
- name: all PVCs are resized at once while the members run
  spec: {storage: {size: 2Gi}}
  pvcs: [1, 2, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [resize data-orders-1 to 2Gi, resize data-orders-2 to 2Gi, resize data-orders-3 to 2Gi]
- name: unbound PVC is skipped and the others are resized
  spec: {storage: {size: 2Gi}}
  pvcs: [{member_id: 1, size: 2048Mi}, 2, {member_id: 3, phase: Pending}]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [resize data-orders-2 to 2Gi]
- name: size that the storage class rejected is not requested again
  spec: {storage: {size: 2Gi}}
  pvcs:
    - {member_id: 1, resize_error: "2Gi: only dynamically provisioned pvc can be resized"}
    - {member_id: 2, resize_error: "1500Mi: only dynamically provisioned pvc can be resized"}
    - 3
  pods: [1, 2, 3]
  voters: [1, 2, 3]
  actions: [resize data-orders-2 to 2Gi, resize data-orders-3 to 2Gi]
- name: PVC that is larger than the spec is left alone
  pvcs: [{member_id: 1, size: 5Gi}, {member_id: 2, size: 1000G}, 3]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
- name: equal size in another notation needs no action
  spec: {storage: {size: 1.07T}}
  pvcs: [{member_id: 1, size: 1070G}, {member_id: 2, size: 1070G}, {member_id: 3, size: 1070G}]
  pods: [1, 2, 3]
  voters: [1, 2, 3]
