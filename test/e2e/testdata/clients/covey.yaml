app: default
defaults: {timeout: 1m, concurrency: 16}
sources:
  table/notes: {}
  bucket/files: {}
  queue/mail: {}
  queue/chores: {}
  topic/news: {}
functions:
  task: {folder: python, runtime: python, handler: driver.task}
  chore: {folder: python, runtime: python, handler: driver.task, triggers: {chores: {queue: chores}}}
  task-node: {folder: node, runtime: nodejs, handler: driver.task}
  inside-python: {folder: python, runtime: python, handler: driver.inside}
  inside-node: {folder: node, runtime: nodejs, handler: driver.inside}
