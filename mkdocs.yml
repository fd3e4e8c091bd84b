site_name: FaunaDB on Kubernetes
site_description: A replicated, Fauna-compatible document database and its Kubernetes operator
copyright: Apache-2.0. This project is not affiliated with Fauna, Inc.

theme:
  name: material
  font: false # the reader's own fonts, instead of fonts from another host
  icon:
    logo: material/database
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - navigation.top
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: indigo
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: indigo
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

# Pages for contributors, which ARCHITECTURE.md and CONTRIBUTING.md link to.
not_in_nav: /internals/

hooks:
  - tools/manual_hooks.py

# `mkdocs build --strict` fails on each of these warnings.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

markdown_extensions:
  - admonition
  - def_list
  - tables
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format

nav:
  - Home: README.md
  - Start:
      - tutorials/first-application.md
      - tutorials/kubernetes.md
      - tutorials/clients.md
      - how-to/run-locally.md
  - Build applications:
      - how-to/connect.md
      - how-to/queries.md
      - how-to/schema.md
      - how-to/query-plans.md
      - how-to/reports.md
      - how-to/search.md
      - how-to/vector-search.md
      - how-to/live-queries.md
      - how-to/access-control.md
      - how-to/logins.md
      - how-to/databases.md
      - how-to/import.md
      - how-to/console.md
      - explanation/consistency.md
  - Operate:
      - how-to/install.md
      - how-to/create-cluster.md
      - how-to/production-checklist.md
      - how-to/size.md
      - how-to/scale.md
      - how-to/upgrade.md
      - how-to/lifecycle.md
      - how-to/declare-database.md
      - how-to/networking.md
      - how-to/customize-pods.md
      - how-to/monitor.md
      - how-to/troubleshoot.md
      - explanation/architecture.md
      - explanation/performance.md
  - Recover:
      - how-to/backup.md
      - how-to/restore.md
      - how-to/move-database.md
      - how-to/disaster-recovery.md
      - how-to/quorum-loss.md
      - explanation/failure-handling.md
  - Secure:
      - how-to/tls.md
      - how-to/secrets.md
      - how-to/encryption.md
      - explanation/threat-model.md
  - Runbooks:
      - Cluster availability:
          - runbooks/FaunaClusterUnavailable.md
          - runbooks/FaunaClusterAtRisk.md
          - runbooks/FaunaClusterDegraded.md
          - runbooks/FaunaClusterBlocked.md
          - runbooks/FaunaClusterNotStarted.md
          - runbooks/FaunaClusterTopologyUnsatisfied.md
          - runbooks/FaunaMemberNoLeader.md
      - Queries and load:
          - runbooks/FaunaMemberOverloaded.md
          - runbooks/FaunaMemberStalledByQuery.md
          - runbooks/FaunaMemberHighLatency.md
          - runbooks/FaunaMemberQueriesFailing.md
          - runbooks/FaunaMemberInternalErrors.md
          - runbooks/FaunaClusterWritesSlowed.md
          - runbooks/FaunaMemberBehind.md
          - runbooks/FaunaMemberBackgroundPaused.md
      - Disks and data:
          - runbooks/FaunaMemberDiskFull.md
          - runbooks/FaunaMemberDamaged.md
          - runbooks/FaunaMemberDiverged.md
          - runbooks/FaunaTransactionMismatch.md
          - runbooks/FaunaMemberQuarantined.md
          - runbooks/FaunaMemberScrubOverdue.md
          - runbooks/FaunaMemberCopyStalled.md
          - runbooks/FaunaMemberCollationMismatch.md
          - runbooks/FaunaIndexFailed.md
      - Clocks:
          - runbooks/FaunaClusterTimeOffset.md
          - runbooks/FaunaMemberClockSkew.md
      - Backups:
          - runbooks/FaunaClusterNotRecoverable.md
          - runbooks/FaunaClusterNeverBackedUp.md
          - runbooks/FaunaClusterAutoRestored.md
          - runbooks/FaunaBackupFailed.md
          - runbooks/FaunaBackupNotVerified.md
          - runbooks/FaunaRecoveryTimeTargetMissed.md
          - runbooks/FaunaScheduleBlocked.md
          - runbooks/FaunaArchiveFailing.md
          - runbooks/FaunaStoreObjectsRefused.md
      - Standbys and fencing:
          - runbooks/FaunaStandbyNotReplaying.md
          - runbooks/FaunaStandbyLagging.md
          - runbooks/FaunaClusterFenced.md
          - runbooks/FaunaLeaseExpired.md
          - runbooks/FaunaFencingRecordUnusable.md
          - runbooks/FaunaFencingOverridden.md
      - Certificates:
          - runbooks/FaunaTLSNotReady.md
          - runbooks/FaunaMemberCertificateExpiring.md
          - runbooks/FaunaCAExpiring.md
          - runbooks/FaunaCASwitchApproaching.md
          - runbooks/FaunaCARotationStalled.md
      - Databases and auditing:
          - runbooks/FaunaDatabaseNotReady.md
          - runbooks/FaunaDatabaseNewAdminKey.md
          - runbooks/FaunaPasswordGuessing.md
          - runbooks/FaunaAuditBudgetExceeded.md
          - runbooks/FaunaAuditLogBlocked.md
      - The operator:
          - runbooks/FaunaOperatorFailing.md
          - runbooks/FaunaOperatorNoLeader.md
          - runbooks/FaunaOperatorWatchStalled.md
  - Reference:
      - reference/fql.md
      - reference/fsl.md
      - reference/fql-functions.md
      - reference/errors.md
      - reference/type-checking.md
      - reference/query-planner.md
      - reference/python-client.md
      - reference/typescript-client.md
      - reference/generated-types.md
      - reference/http-api.md
      - reference/import-formats.md
      - reference/limits.md
      - reference/compatibility.md
      - reference/crds.md
      - reference/conditions.md
      - reference/backups.md
      - reference/object-stores.md
      - reference/helm-values.md
      - reference/cli.md
      - reference/metrics.md
      - reference/versioning.md
      - reference/status.md
      - reference/glossary.md
