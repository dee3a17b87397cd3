# The hand-written part of openapi.yaml: calls of functions, AWS's routes, streams, and the
# parameters that routes name in Params. `make generate` adds the other routes and the schemas.
openapi: 3.1.0
info:
  title: Covey
  version: '1'
  summary: The HTTP API of every node of a Covey cluster.
  description: Any node serves any request. Errors are problem+json (RFC 9457) with a stable `code`, the request ID and `resend`,
    which says whether the call did not start (`safe`), may have run (`if_idempotent`), or would fail the same way again (`no`).
    Platform errors carry the header `X-Covey-Error`, and function errors carry `X-Covey-Function-Error`. Paths with empty
    or dot segments are rejected. A token that arrives in plain HTTP from another machine is refused with 403 and the code
    `tls_required`. Operations with `x-experimental` may change in any release. Management operations refuse unknown fields
    and query parameters. See docs/reference/compatibility.md, also for the header `X-Covey-Fields`.
  license: {name: Apache-2.0, identifier: Apache-2.0}
servers:
- {url: 'http://127.0.0.1:7070'}
security:
- token: []
paths:
  /v1/functions/{name}/invocations:
    post:
      operationId: invokeDefault
      summary: Invoke a function in the default app
      tags: [invocation]
      parameters:
      - $ref: '#/components/parameters/path.name'
      - $ref: '#/components/parameters/qualifier'
      - $ref: '#/components/parameters/X-Covey-Request-Id'
      - $ref: '#/components/parameters/X-Covey-Timeout-Ms'
      - $ref: '#/components/parameters/X-Covey-Log'
      - $ref: '#/components/parameters/X-Covey-Key'
      - $ref: '#/components/parameters/X-Covey-More-Attributes'
      - $ref: '#/components/parameters/X-Covey-Resend'
      - $ref: '#/components/parameters/X-Covey-Async'
      - $ref: '#/components/parameters/X-Covey-Execution'
      - $ref: '#/components/parameters/Idempotency-Key'
      - $ref: '#/components/parameters/X-Covey-Once'
      - $ref: '#/components/parameters/X-Covey-Delay-Ms'
      - $ref: '#/components/parameters/X-Covey-Group'
      - $ref: '#/components/parameters/X-Covey-Priority'
      - $ref: '#/components/parameters/X-Covey-Order-Key'
      - $ref: '#/components/parameters/X-Covey-Replace'
      - $ref: '#/components/parameters/X-Covey-Unique'
      - $ref: '#/components/parameters/X-Covey-After'
      - $ref: '#/components/parameters/traceparent'
      requestBody: &body
        content:
          '*/*':
            schema: {}
      responses: &results
        '200':
          description: The function's response
          content:
            '*/*':
              schema: {}
        '202':
          description: The call is stored and runs later
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Accepted'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Denied'}
        '404': {$ref: '#/components/responses/NotFound'}
        '413': {$ref: '#/components/responses/TooLarge'}
        '429': {$ref: '#/components/responses/Busy'}
        '500': {$ref: '#/components/responses/FunctionError'}
        '503': {$ref: '#/components/responses/Unavailable'}
        '504': {$ref: '#/components/responses/Timeout'}
  /v1/apps/{app}/functions/{name}/invocations:
    post:
      operationId: invoke
      summary: Invoke a function
      tags: [invocation]
      parameters:
      - $ref: '#/components/parameters/path.app'
      - $ref: '#/components/parameters/path.name'
      - $ref: '#/components/parameters/qualifier'
      - $ref: '#/components/parameters/X-Covey-Request-Id'
      - $ref: '#/components/parameters/X-Covey-Timeout-Ms'
      - $ref: '#/components/parameters/X-Covey-Log'
      - $ref: '#/components/parameters/X-Covey-Key'
      - $ref: '#/components/parameters/X-Covey-More-Attributes'
      - $ref: '#/components/parameters/X-Covey-Resend'
      - $ref: '#/components/parameters/X-Covey-Async'
      - $ref: '#/components/parameters/X-Covey-Execution'
      - $ref: '#/components/parameters/Idempotency-Key'
      - $ref: '#/components/parameters/X-Covey-Once'
      - $ref: '#/components/parameters/X-Covey-Delay-Ms'
      - $ref: '#/components/parameters/X-Covey-Group'
      - $ref: '#/components/parameters/X-Covey-Priority'
      - $ref: '#/components/parameters/X-Covey-Order-Key'
      - $ref: '#/components/parameters/X-Covey-Replace'
      - $ref: '#/components/parameters/X-Covey-Unique'
      - $ref: '#/components/parameters/X-Covey-After'
      - $ref: '#/components/parameters/traceparent'
      requestBody: *body
      responses: *results
  /2015-03-31/functions/{name}/invocations:
    post:
      operationId: invokeLambda
      summary: Invoke through the AWS Lambda API
      description: Accepts a bearer token or an AWS Signature Version 4 (service lambda, any region), in the Authorization
        header or as a presigned URL. As on AWS, an authentication failure returns 403 with the error name in X-Amzn-ErrorType.
      security:
      - token: []
      - signature: []
      tags: [invocation]
      parameters:
      - $ref: '#/components/parameters/path.name'
      - $ref: '#/components/parameters/Qualifier'
      - $ref: '#/components/parameters/X-Amz-Invocation-Type'
      - $ref: '#/components/parameters/X-Amz-Log-Type'
      - $ref: '#/components/parameters/X-Amz-Client-Context'
      requestBody: *body
      responses:
        '200':
          description: The function's response, or its error if X-Amz-Function-Error is set
          content:
            '*/*':
              schema: {}
        '202': {description: The call is stored and runs later}
        default: {$ref: '#/components/responses/LambdaError'}
  /2021-11-15/functions/{name}/response-streaming-invocations:
    post:
      operationId: invokeLambdaWithResponseStream
      summary: Invoke through the AWS Lambda API, and stream the response
      security:
      - token: []
      - signature: []
      tags: [invocation]
      parameters:
      - $ref: '#/components/parameters/path.name'
      - $ref: '#/components/parameters/Qualifier'
      - $ref: '#/components/parameters/X-Amz-Log-Type'
      - $ref: '#/components/parameters/X-Amz-Client-Context'
      requestBody: *body
      responses:
        '200':
          description: PayloadChunk events, then an InvokeComplete event with the function's error, if any
          content:
            application/vnd.amazon.eventstream:
              schema: {}
        default: {$ref: '#/components/responses/LambdaError'}
  /2016-08-19/account-settings:
    get:
      operationId: getLambdaAccountSettings
      summary: Show the usage and limits of the caller's app through the AWS Lambda API
      security:
      - token: []
      - signature: []
      tags: [invocation]
      responses: &accountSettings
        '200':
          description: AccountUsage and AccountLimit
          content:
            application/json:
              schema: {}
        default: {$ref: '#/components/responses/LambdaError'}
  /2016-08-19/account-settings/:
    get:
      operationId: getLambdaAccountSettingsWithSlash
      summary: Show the same at the path that older SDKs use
      security:
      - token: []
      - signature: []
      tags: [invocation]
      responses: *accountSettings
  /2025-12-01/durable-executions/{arn}/checkpoint:
    post: &durable
      operationId: checkpointDurableExecution
      summary: Record the steps of a durable execution through the AWS Lambda API
      parameters:
      - {name: arn, in: path, required: true, schema: {type: string}}
      security:
      - token: []
      - signature: []
      tags: [invocation]
      responses:
        2XX:
          description: The response that AWS documents for the operation
          content:
            application/json:
              schema: {}
        default: {$ref: '#/components/responses/LambdaError'}
  /2025-12-01/durable-executions/{arn}/state:
    get:
      <<: *durable
      operationId: getDurableExecutionState
      summary: List the operations that an execution replays through the AWS Lambda API
  /2025-12-01/durable-executions/{arn}:
    get:
      <<: *durable
      operationId: getDurableExecution
      summary: Show an execution through the AWS Lambda API
    delete:
      <<: *durable
      operationId: deleteDurableExecution
      summary: Delete an execution that has ended through the AWS Lambda API
  /2025-12-01/durable-executions/{arn}/history:
    get:
      <<: *durable
      operationId: getDurableExecutionHistory
      summary: List an execution's events through the AWS Lambda API
  /2025-12-01/functions/{name}/durable-executions:
    get:
      <<: *durable
      operationId: listDurableExecutionsByFunction
      summary: List a function's executions through the AWS Lambda API
      parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
  /2025-12-01/durable-executions/{arn}/stop:
    post:
      <<: *durable
      operationId: stopDurableExecution
      summary: Stop an execution through the AWS Lambda API
  /2025-12-01/durable-executions/{arn}/pause:
    post:
      <<: *durable
      operationId: pauseDurableExecution
      summary: Pause an execution through the AWS Lambda API
  /2025-12-01/durable-executions/{arn}/resume:
    post:
      <<: *durable
      operationId: resumeDurableExecution
      summary: Resume an execution through the AWS Lambda API
  /2025-12-01/durable-execution-callbacks/{callback}/succeed:
    post:
      <<: *durable
      operationId: sendDurableExecutionCallbackSuccess
      summary: Answer a callback through the AWS Lambda API
      parameters:
      - {name: callback, in: path, required: true, schema: {type: string}}
  /2025-12-01/durable-execution-callbacks/{callback}/fail:
    post:
      <<: *durable
      operationId: sendDurableExecutionCallbackFailure
      summary: Fail a callback through the AWS Lambda API
      parameters:
      - {name: callback, in: path, required: true, schema: {type: string}}
  /2025-12-01/durable-execution-callbacks/{callback}/heartbeat:
    post:
      <<: *durable
      operationId: sendDurableExecutionCallbackHeartbeat
      summary: Keep a callback alive through the AWS Lambda API
      parameters:
      - {name: callback, in: path, required: true, schema: {type: string}}
  /app/{app}/{path}:
    get: &routed
      operationId: routedGet
      summary: Call a function through one of the app's routes
      security: []
      tags: [invocation]
      parameters:
      - $ref: '#/components/parameters/path.app'
      - $ref: '#/components/parameters/path.path'
      responses:
        default:
          description: The function's response. The route determines whether a token is required.
          content:
            '*/*':
              schema: {}
    post: {<<: *routed, operationId: routedPost}
    put: {<<: *routed, operationId: routedPut}
    patch: {<<: *routed, operationId: routedPatch}
    delete: {<<: *routed, operationId: routedDelete}
    head: {<<: *routed, operationId: routedHead}
    options: {<<: *routed, operationId: routedOptions}
  /v1/apps/{app}/logs:
    get:
      operationId: appLogs
      summary: Read or follow the logs of an app
      tags: [telemetry]
      parameters:
      - $ref: '#/components/parameters/path.app'
      - $ref: '#/components/parameters/request'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/level'
      - $ref: '#/components/parameters/contains'
      - $ref: '#/components/parameters/tail'
      - $ref: '#/components/parameters/follow'
      responses: &logLines
        '200':
          description: Newline-delimited JSON. Lines in the "platform" stream name nodes whose logs may be missing.
          content:
            application/x-ndjson:
              schema: {$ref: '#/components/schemas/LogLine'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Denied'}
        '404': {$ref: '#/components/responses/NotFound'}
  /v1/apps/{app}/functions/{name}/logs:
    get:
      operationId: functionLogs
      summary: Read or follow the logs of a function
      tags: [telemetry]
      parameters:
      - $ref: '#/components/parameters/path.app'
      - $ref: '#/components/parameters/path.name'
      - $ref: '#/components/parameters/request'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/level'
      - $ref: '#/components/parameters/contains'
      - $ref: '#/components/parameters/tail'
      - $ref: '#/components/parameters/follow'
      responses: *logLines
  /v1/top:
    get:
      operationId: top
      summary: Watch the traffic of the cluster
      description: The responding node polls all nodes after each interval and reports the changes. Latencies are quantiles
        of logarithmic buckets, accurate to one sixteenth.
      tags: [telemetry]
      parameters:
      - $ref: '#/components/parameters/interval'
      - $ref: '#/components/parameters/count'
      responses:
        '200':
          description: One line of JSON per interval. Empty lines are keepalives.
          content:
            application/x-ndjson:
              schema: {$ref: '#/components/schemas/Top'}
        '400': {$ref: '#/components/responses/BadRequest'}
        '401': {$ref: '#/components/responses/Unauthenticated'}
        '403': {$ref: '#/components/responses/Denied'}
  /readyz:
    get:
      operationId: readyz
      summary: Check readiness
      tags: [health]
      security: []
      parameters:
      - $ref: '#/components/parameters/verbose'
      responses:
        '200':
          description: The node is ready
          content:
            text/plain: {}
        '503': {$ref: '#/components/responses/NotReady'}
components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: 'A token with a scope (read, invoke, deploy, admin), optionally restricted
        to one app.'}
    signature: {type: apiKey, name: Authorization, in: header, description: AWS4-HMAC-SHA256 with an access key of this cluster.
        On Lambda's routes only.}
  parameters:
    hash:
      name: hash
      in: query
      description: The SHA-256 that a token names, in hex. During a rotation, it selects the old CA for an old token.
      schema: {type: string}
    options:
      name: options
      in: query
      description: The operation's options, such as covey-revision, and an object's metadata, encoded like a query.
      schema: {type: string}
    schedule.key:
      name: key
      in: query
      required: true
      description: The schedule's key.
      schema: {type: string}
    store.key:
      name: key
      in: query
      description: The key of the item or the object, or the prefix for list.
      schema: {type: string}
    store.type:
      name: type
      in: query
      description: The content type of an object.
      schema: {type: string}
    Idempotency-Key:
      name: Idempotency-Key
      in: header
      description: Deduplicates asynchronous calls or events with the same key for ten minutes.
      schema: {type: string}
    If-Match:
      name: If-Match
      in: header
      description: The ETag that the resource must have.
      schema: {type: string}
    If-None-Match:
      name: If-None-Match
      in: header
      description: With *, the request fails with 409 if the resource exists.
      schema: {type: string}
    X-Covey-Confirm:
      name: X-Covey-Confirm
      in: header
      description: With true, the request may open a guarded route, or change a setting in a way that deletes data. Otherwise that fails with 409, and the error has a risk.
      schema: {type: boolean}
    X-Covey-More-Attributes:
      name: X-Covey-More-Attributes
      in: header
      description: The call's attributes, encoded as a URL's query, such as user_id=7&plan=pro. A header X-Covey-Attribute-NAME sets one attribute.
      schema: {type: string}
    X-Covey-Delay-Ms:
      name: X-Covey-Delay-Ms
      in: header
      description: Postpones an asynchronous call or a queue's message by so many milliseconds. The limit is 366 days, or seven if the call names a version by number.
      schema: {type: integer}
    X-Covey-Group:
      name: X-Covey-Group
      in: header
      description: Says whose work an asynchronous call or a queue's message is, in up to 256 bytes of UTF-8. The groups of a queue take turns.
      schema: {type: string}
    X-Covey-Priority:
      name: X-Covey-Priority
      in: header
      description: A waiting asynchronous call or message of a higher priority goes first.
      schema:
        type: string
        enum: [high, normal, low]
    X-Covey-Order-Key:
      name: X-Covey-Order-Key
      in: header
      description: A function's asynchronous calls with the same ordering key run one at a time, in the order of their submission.
      schema: {type: string}
    X-Covey-Unique:
      name: X-Covey-Unique
      in: header
      description: While an asynchronous call of the function with this key waits or runs, the response names that call as a duplicate, and no other is stored.
      schema: {type: string}
    X-Covey-After:
      name: X-Covey-After
      in: header
      description: The asynchronous call begins when this group has no unfinished call.
      schema: {type: string}
    X-Covey-Replace:
      name: X-Covey-Replace
      in: header
      description: With true, an asynchronous call or a queue's message takes the place of the waiting one with its Idempotency-Key. If none waits, it is added.
      schema: {type: boolean}
    X-Covey-Once:
      name: X-Covey-Once
      in: header
      description: With true, a queued asynchronous call gets one attempt, which must begin within a minute. It leaves no dead letter.
      schema: {type: boolean}
    X-Amz-Client-Context:
      name: X-Amz-Client-Context
      in: header
      description: JSON in base64, passed to the function.
      schema: {type: string, maxLength: 3583}
    X-Amz-Invocation-Type:
      name: X-Amz-Invocation-Type
      in: header
      description: DryRun returns 204. Event returns 202 once the call is stored.
      schema:
        type: string
        enum: [RequestResponse, DryRun, Event]
    X-Amz-Log-Type:
      name: X-Amz-Log-Type
      in: header
      description: Tail asks for X-Amz-Log-Result.
      schema:
        type: string
        enum: [None, Tail]
    X-Covey-Async:
      name: X-Covey-Async
      in: header
      description: Stores the call to run later and returns 202 with its ID. Equivalent to the query parameter async=true.
      schema:
        type: string
        enum: ['true']
    X-Covey-Execution:
      name: X-Covey-Execution
      in: header
      description: Names the execution of a durable function. A name that is in use starts nothing.
      schema: {type: string, pattern: '^[A-Za-z0-9_-]{1,64}$'}
    X-Covey-Key:
      name: X-Covey-Key
      in: header
      description: Calls with the same key get the same version of a weighted alias and, if the function wants affinity, the
        same node.
      schema: {type: string}
    X-Covey-Log:
      name: X-Covey-Log
      in: header
      description: Set to tail to receive the tail of the call's log in the same response header, in base64.
      schema:
        type: string
        enum: [tail]
    X-Covey-Request-Id:
      name: X-Covey-Request-Id
      in: header
      description: The request ID, which retries must reuse. The node generates one if it is missing.
      schema: {type: string, pattern: '^[A-Za-z0-9._-]{1,64}$'}
    X-Covey-Resend:
      name: X-Covey-Resend
      in: header
      description: Set to unknown if the call may already have run. It then runs only if the function is idempotent.
      schema:
        type: string
        enum: [unknown]
    X-Covey-Timeout-Ms:
      name: X-Covey-Timeout-Ms
      in: header
      description: How long the caller waits.
      schema: {type: integer, minimum: 1}
    traceparent:
      name: traceparent
      in: header
      description: W3C trace context, passed on.
      schema: {type: string}
    path.app:
      name: app
      in: path
      required: true
      description: The app.
      schema: {type: string}
    path.digest:
      name: digest
      in: path
      required: true
      description: 'sha256: and the digest in hexadecimal.'
      schema: {type: string}
    path.domain:
      name: domain
      in: path
      required: true
      description: A host name in lowercase ASCII.
      schema: {type: string}
    path.id:
      name: id
      in: path
      required: true
      schema: {type: string}
    path.key:
      name: key
      in: path
      required: true
      description: Up to 1024 bytes of UTF-8, percent-encoded. It may be a URL, or have empty and dot segments.
      schema: {type: string, maxLength: 1024}
    path.kind:
      name: kind
      in: path
      required: true
      description: The kind of source.
      schema:
        type: string
        enum: [queue, topic, bus, stream, bucket, table, postgres, outbox]
    path.name:
      name: name
      in: path
      required: true
      description: The function or secret. Write a slash in a secret's name as %2F. Lambda's route also takes NAME:QUALIFIER,
        APP%2FNAME and an ARN.
      schema: {type: string}
    path.node:
      name: node
      in: path
      required: true
      description: A node's ID or unique name.
      schema: {type: string}
    path.path:
      name: path
      in: path
      required: true
      description: Passed to the function as the attribute http-path, still encoded. A web app gets it as its request path.
      schema: {type: string}
    path.queue:
      name: queue
      in: path
      required: true
      description: The queue, trigger or function.
      schema: {type: string}
    path.request:
      name: request
      in: path
      required: true
      description: A request id.
      schema: {type: string}
    path.seq:
      name: seq
      in: path
      required: true
      description: The sequence number of a message.
      schema: {type: integer}
    path.token:
      name: token
      in: path
      required: true
      description: The id of a token.
      schema: {type: string}
    path.version:
      name: version
      in: path
      required: true
      description: The number of a version.
      schema: {type: integer, minimum: 1}
    path.waiting:
      name: waiting
      in: path
      required: true
      description: The kind of queue, such as a trigger's, a function's asynchronous calls or its outgoing deliveries.
      schema:
        type: string
        enum: [queue, trigger, async, send, run]
    Qualifier:
      name: Qualifier
      in: query
      description: A version number or an alias.
      schema: {type: string}
    actor:
      name: actor
      in: query
      description: A token's id or description, a function's APP/NAME, or anonymous.
      schema: {type: string}
    after:
      name: after
      in: query
      description: Only messages after this sequence number.
      schema: {type: integer}
    line:
      name: line
      in: query
      description: The number that errors give the body's first line. The default is 1.
      schema: {type: integer}
    export.after:
      name: after
      in: query
      description: The field next of the previous page.
      schema: {type: string}
    allow_changes:
      name: allow_changes
      in: query
      description: On the first page, lets the export go on whatever is written. It may then hold a part of a transaction.
      schema: {type: boolean}
    item.after:
      name: after
      in: query
      description: Only keys that sort after this one.
      schema: {type: string}
    app:
      name: app
      in: query
      description: Only this app.
      schema: {type: string}
    arch:
      name: arch
      in: query
      description: Selects one of several artifacts. The default is the first.
      schema: {type: string}
    before:
      name: before
      in: query
      description: The last sequence number of the previous page.
      schema: {type: integer}
    brief:
      name: brief
      in: query
      description: If true, each release comes without its versions, canaries and triggers, and each function without its aliases.
      schema: {type: boolean}
    call.status:
      name: status
      in: query
      description: Only calls with this status.
      schema: {type: string, enum: [waiting, running, succeeded, failed, cancelled, ready, delayed, retrying]}
    cause:
      name: cause
      in: query
      description: Only those whose last failure has this cause, as a survey names it.
      schema: {type: string}
    consistent:
      name: consistent
      in: query
      description: If true, the read includes every acknowledged write. Requires a quorum.
      schema: {type: boolean}
    contains:
      name: contains
      in: query
      description: Text that a line must contain, in any case.
      schema: {type: string}
    count:
      name: count
      in: query
      description: The number of reports; 0 streams until the client disconnects.
      schema: {type: integer, minimum: 0, default: 0}
    dead:
      name: dead
      in: query
      description: True lists the dead letters instead.
      schema: {type: boolean}
    delay:
      name: delay
      in: query
      description: How long to delay a queue message, such as 30s.
      schema: {type: string}
    follow:
      name: follow
      in: query
      description: Stream new lines. Empty lines are keepalives.
      schema: {type: boolean}
    from:
      name: from
      in: query
      description: The position to begin at; default is the oldest record.
      schema: {type: integer}
    function:
      name: function
      in: query
      description: Only this function.
      schema: {type: string}
    group:
      name: group
      in: query
      description: Only those of this group.
      schema: {type: string}
    interval:
      name: interval
      in: query
      description: The time between two reports, from 100ms to 1m.
      schema: {type: string, default: 1s}
    jobs:
      name: jobs
      in: query
      description: List only jobs.
      schema: {type: boolean}
    kind:
      name: kind
      in: query
      description: Only sources of this kind.
      schema: {type: string}
    label:
      name: label
      in: query
      description: Counts only the nodes with these labels, each as NAME=VALUE.
      schema:
        type: array
        items: {type: string}
    level:
      name: level
      in: query
      description: The lowest level to include. Lines without one count as info.
      schema:
        type: string
        enum: [debug, info, warn, error]
    limit:
      name: limit
      in: query
      description: The maximum number of results.
      schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
    max:
      name: max
      in: query
      description: The maximum number of results; default 100.
      schema: {type: integer}
    object:
      name: object
      in: query
      description: KIND or KIND/NAME.
      schema: {type: string}
    outcome:
      name: outcome
      in: query
      schema:
        type: string
        enum: [ok, refused, denied, failed]
    prefix:
      name: prefix
      in: query
      description: Only keys with this prefix.
      schema: {type: string}
    qualifier:
      name: qualifier
      in: query
      description: A version number, an alias or $LATEST; default is the alias live.
      schema: {type: string}
    earlier:
      name: earlier
      in: query
      description: The IDs of the series' earlier calls, in which * stands for any text.
      schema: {type: string}
    begun:
      name: begun
      in: query
      description: Fails unless the deletion has begun, so that repeating the request cannot overrule a resumption.
      schema: {type: boolean}
    error_type:
      name: error_type
      in: query
      description: Only calls whose last error has this type, such as ValueError.
      schema: {type: string}
    execution.prefix:
      name: prefix
      in: query
      description: Only the executions whose names begin with this.
      schema: {type: string}
    audit.contains:
      name: contains
      in: query
      description: Text that a record must contain, in any case, such as an actor, an object as APP/NAME, or an outcome.
      schema: {type: string}
    execution.status:
      name: status
      in: query
      description: Only executions with this status, such as failed.
      schema: {type: string}
    execution.version:
      name: version
      in: query
      description: Only executions on this version.
      schema: {type: integer}
    executions:
      name: executions
      in: query
      description: If true, stops open durable executions. Otherwise they block the deletion.
      schema: {type: boolean}
    marker:
      name: marker
      in: query
      description: The marker that the previous page returned.
      schema: {type: string}
    open:
      name: open
      in: query
      description: Only executions that have not ended.
      schema: {type: boolean}
    force:
      name: force
      in: query
      description: Deletes the node even if that loses data.
      schema: {type: boolean}
    now:
      name: now
      in: query
      description: Deletes a node that cannot be trusted, without its cooperation. Its calls fail, and data that only it has is lost.
      schema: {type: boolean}
    recipient:
      name: recipient
      in: query
      description: The age public keys to which the sealing key is encrypted.
      schema:
        type: array
        items: {type: string}
    request:
      name: request
      in: query
      description: Only lines from this request.
      schema: {type: string}
    running:
      name: running
      in: query
      description: List only calls that are running.
      schema: {type: boolean}
    since:
      name: since
      in: query
      description: An RFC 3339 time, or a duration back from now such as 10m.
      schema: {type: string}
    status:
      name: status
      in: query
      description: An HTTP status such as 404, or a class such as 5xx.
      schema: {type: string}
    path:
      name: path
      in: query
      description: The start of the paths to include.
      schema: {type: string}
    step:
      name: step
      in: query
      description: The length of a row in whole minutes, such as 5m. Without it, each version has one row.
      schema: {type: string}
    tail:
      name: tail
      in: query
      description: Only this many of the newest lines.
      schema: {type: integer, minimum: 0}
    total:
      name: total
      in: query
      description: Merges all versions.
      schema: {type: boolean}
    triggers:
      name: triggers
      in: query
      description: If true, also deletes dependent triggers. Otherwise they block the deletion.
      schema: {type: boolean}
    ttl:
      name: ttl
      in: query
      description: The item's lifetime, such as 10m; 0 means no expiry. Defaults to the table's TTL.
      schema: {type: string}
    until:
      name: until
      in: query
      description: An RFC 3339 time, or a duration back from now.
      schema: {type: string}
    verbose:
      name: verbose
      in: query
      description: List the checks.
      schema: {type: string}
    response:
      name: response
      in: query
      description: Adds the response of a call that has succeeded, if it has at most 64 KiB.
      schema: {type: boolean}
    failures:
      name: failures
      in: query
      description: Also ends the wait once more than so many of the call's attempts have failed.
      schema: {type: integer}
    wait:
      name: wait
      in: query
      description: How long the request may wait for what it describes, such as 20s; at most 30s.
      schema: {type: string}
  responses:
    BadRequest:
      description: The request is invalid.
      content: &problem
        application/problem+json:
          schema: {$ref: '#/components/schemas/Problem'}
    Unauthenticated:
      description: There is no valid token.
      headers:
        WWW-Authenticate:
          schema: {type: string}
      content: *problem
    Denied:
      description: The token lacks permission, or an app limit was exceeded.
      content: *problem
    NotFound:
      description: The resource does not exist.
      content: *problem
    Conflict:
      description: The request conflicts with the current state.
      content: *problem
    Precondition:
      description: The resource was modified concurrently.
      content: *problem
    TooLarge:
      description: The body is too large.
      content: *problem
    Busy:
      description: No capacity; the call did not start.
      headers:
        Retry-After:
          schema: {type: string}
      content: *problem
    FunctionError:
      description: The function or the node failed; see the code.
      headers:
        X-Covey-Function-Error:
          schema: {type: string}
      content: *problem
    Unavailable:
      description: The service is temporarily unavailable.
      headers:
        Retry-After:
          schema: {type: string}
      content: *problem
    Timeout:
      description: The call timed out, and its instance is killed.
      content: *problem
    NotReady:
      description: The node is not ready.
      content:
        text/plain: {}
    LambdaError:
      description: An error in Lambda's format.
      headers:
        X-Amzn-ErrorType:
          schema: {type: string}
      content:
        application/json:
          schema:
            type: object
            properties:
              Type: {type: string}
              Message: {type: string}
              Reason: {type: string}
    Problem:
      description: Another error; see the code.
      content: *problem
