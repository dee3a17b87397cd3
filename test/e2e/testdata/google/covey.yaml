app: shop
sources:
  table/orders: {key: [buyer, "number:number"]}
defaults:
  runtime: http
  memory: 512MiB
  maxInstances: 1
  startTimeout: 2m
  timeout: 2m
  env: {GCLOUD_PROJECT: shop, FIREBASE_CONFIG: '{"projectId": "shop"}', FIRESTORE_EMULATOR_HOST: "localhost:1"}
functions:
  node1:
    folder: node
    noInstall: true
    command: functions-framework --target=first --signature-type=event
    triggers:
      node1-news: {topic: news, minBackoff: 100ms}
      node1-photos: {bucket: photos, changes: created, minBackoff: 100ms}
      node1-users: {table: users, minBackoff: 100ms}
  node2:
    folder: node
    noInstall: true
    command: functions-framework --target=second
    triggers:
      node2-news: {topic: news, format: google, minBackoff: 100ms}
      node2-photos: {bucket: photos, changes: [created, removed], format: google, minBackoff: 100ms}
      node2-created: {table: users, firestore: created, minBackoff: 100ms}
      node2-updated: {table: users, firestore: updated, minBackoff: 100ms}
      node2-deleted: {table: users, firestore: deleted, minBackoff: 100ms}
  python1:
    folder: python
    command: functions-framework --target=first --signature-type=event
    triggers:
      python1-news: {topic: news, minBackoff: 100ms}
      python1-photos: {bucket: photos, changes: created, minBackoff: 100ms}
      python1-users: {table: users, firestore: updated, minBackoff: 100ms}
  python2:
    folder: python
    command: functions-framework --target=second
    triggers:
      python2-news: {topic: news, minBackoff: 100ms}
      python2-photos: {bucket: photos, changes: created, minBackoff: 100ms}
      python2-users: {table: users, format: google, minBackoff: 100ms}
      python2-orders: {table: orders, minBackoff: 100ms}
  go1:
    folder: go
    command: go run ./cmd --signature-type=event
    env: {FUNCTION_TARGET: First}
    triggers:
      go1-news: {topic: news, minBackoff: 100ms}
      go1-photos: {bucket: photos, changes: created, minBackoff: 100ms}
      go1-users: {table: users, firestore: created, minBackoff: 100ms}
  go2:
    folder: go
    command: go run ./cmd
    env: {FUNCTION_TARGET: Second}
    triggers:
      go2-news: {topic: news, minBackoff: 100ms}
      go2-photos: {bucket: photos, changes: created, minBackoff: 100ms}
  # Without FUNCTION_TARGET, the framework answers 404.
  lost:
    folder: go
    command: go run ./cmd
    triggers:
      lost: {topic: news, format: google, attempts: 1}
