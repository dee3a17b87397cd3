# Generated from openapi.in.yaml and the routes by make generate. DO NOT EDIT.
openapi: 3.1.0
info:
  description: Any node serves any request. Errors are problem+json (RFC 9457) with a stable `code`, the request ID and `resend`, which says whether the call did not start (`safe`), may have run (`if_idempotent`), or would fail the same way again (`no`). Platform errors carry the header `X-Covey-Error`, and function errors carry `X-Covey-Function-Error`. Paths with empty or dot segments are rejected. A token that arrives in plain HTTP from another machine is refused with 403 and the code `tls_required`. Operations with `x-experimental` may change in any release. Management operations refuse unknown fields and query parameters. See docs/reference/compatibility.md, also for the header `X-Covey-Fields`.
  license: {identifier: Apache-2.0, name: Apache-2.0}
  summary: The HTTP API of every node of a Covey cluster.
  title: Covey
  version: "1"
servers: [{url: 'http://127.0.0.1:7070'}]
security: [{token: []}]
paths:
  /2015-03-31/functions/{name}/invocations:
    post:
      description: Accepts a bearer token or an AWS Signature Version 4 (service lambda, any region), in the Authorization header or as a presigned URL. As on AWS, an authentication failure returns 403 with the error name in X-Amzn-ErrorType.
      operationId: invokeLambda
      parameters:
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/Qualifier'}
        - {$ref: '#/components/parameters/X-Amz-Invocation-Type'}
        - {$ref: '#/components/parameters/X-Amz-Log-Type'}
        - {$ref: '#/components/parameters/X-Amz-Client-Context'}
      requestBody: {content: {'*/*': {schema: {}}}}
      responses:
        "200":
          content: {'*/*': {schema: {}}}
          description: The function's response, or its error if X-Amz-Function-Error is set
        "202": {description: The call is stored and runs later}
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Invoke through the AWS Lambda API
      tags: [invocation]
  /2016-08-19/account-settings:
    get:
      operationId: getLambdaAccountSettings
      responses:
        "200": {content: {application/json: {schema: {}}}, description: AccountUsage and AccountLimit}
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Show the usage and limits of the caller's app through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2016-08-19/account-settings/:
    get:
      operationId: getLambdaAccountSettingsWithSlash
      responses:
        "200": {content: {application/json: {schema: {}}}, description: AccountUsage and AccountLimit}
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Show the same at the path that older SDKs use (experimental)
      tags: [invocation]
      x-experimental: true
  /2021-11-15/functions/{name}/response-streaming-invocations:
    post:
      operationId: invokeLambdaWithResponseStream
      parameters:
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/Qualifier'}
        - {$ref: '#/components/parameters/X-Amz-Log-Type'}
        - {$ref: '#/components/parameters/X-Amz-Client-Context'}
      requestBody: {content: {'*/*': {schema: {}}}}
      responses:
        "200":
          content: {application/vnd.amazon.eventstream: {schema: {}}}
          description: PayloadChunk events, then an InvokeComplete event with the function's error, if any
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Invoke through the AWS Lambda API, and stream the response (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-execution-callbacks/{callback}/fail:
    post:
      operationId: sendDurableExecutionCallbackFailure
      parameters: [{in: path, name: callback, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Fail a callback through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-execution-callbacks/{callback}/heartbeat:
    post:
      operationId: sendDurableExecutionCallbackHeartbeat
      parameters: [{in: path, name: callback, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Keep a callback alive through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-execution-callbacks/{callback}/succeed:
    post:
      operationId: sendDurableExecutionCallbackSuccess
      parameters: [{in: path, name: callback, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Answer a callback through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-executions/{arn}:
    delete:
      operationId: deleteDurableExecution
      parameters: [{in: path, name: arn, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Delete an execution that has ended through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
    get:
      operationId: getDurableExecution
      parameters: [{in: path, name: arn, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Show an execution through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-executions/{arn}/checkpoint:
    post:
      operationId: checkpointDurableExecution
      parameters: [{in: path, name: arn, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Record the steps of a durable execution through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-executions/{arn}/history:
    get:
      operationId: getDurableExecutionHistory
      parameters: [{in: path, name: arn, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: List an execution's events through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-executions/{arn}/pause:
    post:
      operationId: pauseDurableExecution
      parameters: [{in: path, name: arn, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Pause an execution through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-executions/{arn}/resume:
    post:
      operationId: resumeDurableExecution
      parameters: [{in: path, name: arn, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Resume an execution through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-executions/{arn}/state:
    get:
      operationId: getDurableExecutionState
      parameters: [{in: path, name: arn, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: List the operations that an execution replays through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/durable-executions/{arn}/stop:
    post:
      operationId: stopDurableExecution
      parameters: [{in: path, name: arn, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: Stop an execution through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /2025-12-01/functions/{name}/durable-executions:
    get:
      operationId: listDurableExecutionsByFunction
      parameters: [{in: path, name: name, required: true, schema: {type: string}}]
      responses:
        2XX:
          content: {application/json: {schema: {}}}
          description: The response that AWS documents for the operation
        default: {$ref: '#/components/responses/LambdaError'}
      security: [{token: []}, {signature: []}]
      summary: List a function's executions through the AWS Lambda API (experimental)
      tags: [invocation]
      x-experimental: true
  /app/{app}/{path}:
    delete:
      operationId: routedDelete
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.path'}]
      responses:
        default:
          content: {'*/*': {schema: {}}}
          description: The function's response. The route determines whether a token is required.
      security: []
      summary: Call a function through one of the app's routes
      tags: [invocation]
    get:
      operationId: routedGet
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.path'}]
      responses:
        default:
          content: {'*/*': {schema: {}}}
          description: The function's response. The route determines whether a token is required.
      security: []
      summary: Call a function through one of the app's routes
      tags: [invocation]
    head:
      operationId: routedHead
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.path'}]
      responses:
        default:
          content: {'*/*': {schema: {}}}
          description: The function's response. The route determines whether a token is required.
      security: []
      summary: Call a function through one of the app's routes
      tags: [invocation]
    options:
      operationId: routedOptions
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.path'}]
      responses:
        default:
          content: {'*/*': {schema: {}}}
          description: The function's response. The route determines whether a token is required.
      security: []
      summary: Call a function through one of the app's routes
      tags: [invocation]
    patch:
      operationId: routedPatch
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.path'}]
      responses:
        default:
          content: {'*/*': {schema: {}}}
          description: The function's response. The route determines whether a token is required.
      security: []
      summary: Call a function through one of the app's routes
      tags: [invocation]
    post:
      operationId: routedPost
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.path'}]
      responses:
        default:
          content: {'*/*': {schema: {}}}
          description: The function's response. The route determines whether a token is required.
      security: []
      summary: Call a function through one of the app's routes
      tags: [invocation]
    put:
      operationId: routedPut
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.path'}]
      responses:
        default:
          content: {'*/*': {schema: {}}}
          description: The function's response. The route determines whether a token is required.
      security: []
      summary: Call a function through one of the app's routes
      tags: [invocation]
  /console:
    get:
      operationId: console
      responses: {"303": {description: Done.}, default: {$ref: '#/components/responses/Problem'}}
      security: []
      summary: Redirects to this node's web console (experimental)
      tags: [health]
      x-experimental: true
  /livez:
    get:
      operationId: live
      responses:
        "200": {content: {text/plain: {schema: {}}}, description: The result.}
        default: {$ref: '#/components/responses/Problem'}
      security: []
      summary: Succeeds while the process is alive
      tags: [health]
  /metrics:
    get:
      operationId: metrics
      responses:
        "200": {content: {text/plain: {schema: {}}}, description: The result.}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns metrics in Prometheus's format (experimental)
      tags: [health]
      x-experimental: true
  /readyz:
    get:
      operationId: readyz
      parameters: [{$ref: '#/components/parameters/verbose'}]
      responses:
        "200": {content: {text/plain: {}}, description: The node is ready}
        "503": {$ref: '#/components/responses/NotReady'}
      security: []
      summary: Check readiness
      tags: [health]
  /v1/advisories:
    get:
      operationId: advisories
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/AdvisoryData'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes the cluster's advisory data for each ecosystem (experimental)
      tags: [advisories]
      x-experimental: true
    patch:
      description: The digests name indexes that `covey advisories update` builds and uploads to /v1/code.
      operationId: importAdvisories
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/AdvisoryImport'}}}}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/AdvisoryData'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Replaces the advisories of some ecosystems, and rescans aliased versions (experimental)
      tags: [advisories]
      x-experimental: true
  /v1/apps:
    get:
      operationId: apps
      parameters: [{$ref: '#/components/parameters/consistent'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/App'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the apps that the caller may see
      tags: [apps]
  /v1/apps/{app}:
    delete:
      description: It needs an admin, or a deploy token for a prefix of apps, which leaves the limits.
      operationId: deleteApp
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/executions'}]
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes an app with its functions, triggers, data, limits and tokens (experimental)
      tags: [apps]
      x-experimental: true
  /v1/apps/{app}/backlog:
    get:
      operationId: backlog
      parameters: [{$ref: '#/components/parameters/path.app'}]
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Backlog'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the sizes of an app's queues and streams (experimental)
      tags: [publish]
      x-experimental: true
  /v1/apps/{app}/backlog/{waiting}/{queue}:
    get:
      operationId: browse
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.waiting'}
        - {$ref: '#/components/parameters/path.queue'}
        - {$ref: '#/components/parameters/dead'}
        - {$ref: '#/components/parameters/group'}
        - {$ref: '#/components/parameters/cause'}
        - {$ref: '#/components/parameters/after'}
        - {$ref: '#/components/parameters/max'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/StoredEvents'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists messages in order, without receiving them (experimental)
      tags: [publish]
      x-experimental: true
  /v1/apps/{app}/backlog/{waiting}/{queue}/depths:
    get:
      operationId: depths
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.waiting'}
        - {$ref: '#/components/parameters/path.queue'}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Depth'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns a queue's length in each minute of the last day in which it had messages (experimental)
      tags: [survey]
      x-experimental: true
  /v1/apps/{app}/backlog/{waiting}/{queue}/messages/{seq}:
    get:
      operationId: payload
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.waiting'}
        - {$ref: '#/components/parameters/path.queue'}
        - {$ref: '#/components/parameters/path.seq'}
      responses:
        "200": {content: {application/octet-stream: {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the whole payload of a message or a dead letter (experimental)
      tags: [survey]
      x-experimental: true
  /v1/apps/{app}/backlog/{waiting}/{queue}/purge:
    post:
      operationId: purge
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.waiting'}
        - {$ref: '#/components/parameters/path.queue'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Selection'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Moved'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes messages that are not in flight (experimental)
      tags: [publish]
      x-experimental: true
  /v1/apps/{app}/backlog/{waiting}/{queue}/redrive:
    post:
      operationId: redrive
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.waiting'}
        - {$ref: '#/components/parameters/path.queue'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Selection'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Moved'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Redrives dead letters
      tags: [publish]
  /v1/apps/{app}/backlog/{waiting}/{queue}/retry:
    post:
      operationId: retry
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.waiting'}
        - {$ref: '#/components/parameters/path.queue'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Moved'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Makes the messages due that wait for a retry (experimental)
      tags: [publish]
      x-experimental: true
  /v1/apps/{app}/body-limit:
    get:
      operationId: bodyLimit
      parameters: [{$ref: '#/components/parameters/path.app'}]
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/BodyLimit'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the size of the largest event or synchronous call that this node accepts (experimental)
      tags: [publish]
      x-experimental: true
  /v1/apps/{app}/callbacks:
    post:
      description: It fails with 409 unless an execution waits for it.
      operationId: answerCallback
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/CallbackAnswer'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Answers a callback (experimental)
      tags: [executions]
      x-experimental: true
  /v1/apps/{app}/code-room:
    post:
      description: It reserves nothing.
      operationId: codeRoom
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/CodeSizes'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/CodeRoom'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Says whether up to 2,048 archives would fit the app's quota and a node's disk (experimental)
      tags: [functions]
      x-experimental: true
  /v1/apps/{app}/connections:
    get:
      operationId: connections
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/consistent'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Connection'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists an app's connections, with their lag and errors (experimental)
      tags: [connections]
      x-experimental: true
  /v1/apps/{app}/connections/{connection}:
    delete:
      description: It fails if a trigger or a source uses it.
      operationId: deleteConnection
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: connection, required: true, schema: {type: string}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes a connection (experimental)
      tags: [connections]
      x-experimental: true
    get:
      operationId: connection
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: connection, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Connection'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes a connection, without its credentials (experimental)
      tags: [connections]
      x-experimental: true
    put:
      description: It first tests Kafka, NATS and PostgreSQL for up to 15 s.
      operationId: putConnection
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: connection, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/If-None-Match'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ConnectionSpec'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates or replaces a connection (experimental)
      tags: [connections]
      x-experimental: true
  /v1/apps/{app}/connections/{connection}/clear:
    post:
      operationId: clearIncidents
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: connection, required: true, schema: {type: string}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Forgets the incidents of a connection's triggers and sources (experimental)
      tags: [connections]
      x-experimental: true
  /v1/apps/{app}/connections/{connection}/pause:
    post:
      description: Its events wait, and publishing to it fails.
      operationId: pauseConnection
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: connection, required: true, schema: {type: string}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Makes the cluster leave a connection's server alone (experimental)
      tags: [connections]
      x-experimental: true
  /v1/apps/{app}/connections/{connection}/resume:
    post:
      description: A restored cluster starts with all its connections paused.
      operationId: resumeConnection
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: connection, required: true, schema: {type: string}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Ends a pause (experimental)
      tags: [connections]
      x-experimental: true
  /v1/apps/{app}/connections/{connection}/test:
    post:
      operationId: testConnection
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: connection, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ConnectionTest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/ConnectionTestResult'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Sends one event to an HTTP or SMTP server without retries, and waits up to 30 s for the answer (experimental)
      tags: [connections]
      x-experimental: true
  /v1/apps/{app}/executions:
    get:
      description: With a prefix, it lists those of one function by name.
      operationId: executions
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/function'}
        - {$ref: '#/components/parameters/execution.status'}
        - {$ref: '#/components/parameters/execution.version'}
        - {$ref: '#/components/parameters/execution.prefix'}
        - {$ref: '#/components/parameters/group'}
        - {$ref: '#/components/parameters/open'}
        - {$ref: '#/components/parameters/marker'}
        - {$ref: '#/components/parameters/max'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Executions'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists an app's durable executions, newest first (experimental)
      tags: [executions]
      x-experimental: true
  /v1/apps/{app}/executions/{name}/{execution}:
    delete:
      operationId: deleteExecution
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: execution, required: true, schema: {type: string}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes an execution that has ended, which frees its name (experimental)
      tags: [executions]
      x-experimental: true
    get:
      description: Inputs, results and callback IDs also need the invoke scope.
      operationId: execution
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: execution, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/marker'}
        - {$ref: '#/components/parameters/max'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/ExecutionDetail'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes an execution, with a timeline of its latest events (experimental)
      tags: [executions]
      x-experimental: true
  /v1/apps/{app}/executions/{name}/{execution}/pause:
    post:
      description: Its timers and callbacks go on.
      operationId: pauseExecution
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: execution, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ExecutionChange'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Execution'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Stops invoking the function for an open execution (experimental)
      tags: [executions]
      x-experimental: true
  /v1/apps/{app}/executions/{name}/{execution}/resume:
    post:
      description: Finished steps do not run again. It fails with 409, and keeps the execution as it was, if the version cannot replay the history.
      operationId: resumeExecution
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: execution, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ExecutionChange'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Execution'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Continues a paused or failed execution, or moves an open one to another version (experimental)
      tags: [executions]
      x-experimental: true
  /v1/apps/{app}/executions/{name}/{execution}/stop:
    post:
      description: It does not interrupt a running step. Whoever may start one may stop it.
      operationId: stopExecution
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: execution, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ExecutionChange'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Execution'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Ends an execution, unless it has ended (experimental)
      tags: [executions]
      x-experimental: true
  /v1/apps/{app}/functions:
    get:
      description: With brief, they lack their aliases.
      operationId: functions
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/consistent'}
        - {$ref: '#/components/parameters/brief'}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Function'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the functions of an app
      tags: [functions]
  /v1/apps/{app}/functions/{name}:
    delete:
      description: It fails if a trigger or an open execution uses it.
      operationId: deleteFunction
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/triggers'}
        - {$ref: '#/components/parameters/executions'}
        - {$ref: '#/components/parameters/X-Covey-Confirm'}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes a function with its versions and aliases
      tags: [functions]
    get:
      operationId: function
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Function'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes a function
      tags: [functions]
    patch:
      description: It fails like a deploy. At worst, a retry creates an identical version.
      operationId: update
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/X-Covey-Request-Id'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/UpdateRequest'}}}}
      responses:
        "201":
          content: {application/json: {schema: {$ref: '#/components/schemas/Deployed'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates a version with the live version's code and changed settings (experimental)
      tags: [functions]
      x-experimental: true
    put:
      description: 'The cluster deduplicates deploys by request ID. With 422, nothing has changed: the version failed to start (check_failed), has known vulnerabilities (vulnerable), or no node can run it (no_node).'
      operationId: deploy
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/X-Covey-Request-Id'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/DeployRequest'}}}}
      responses:
        "201":
          content: {application/json: {schema: {$ref: '#/components/schemas/Deployed'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates a new version of a function
      tags: [functions]
  /v1/apps/{app}/functions/{name}/aliases:
    get:
      operationId: aliases
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Alias'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the aliases of a function by name (experimental)
      tags: [aliases]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/aliases/{alias}:
    delete:
      operationId: deleteAlias
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: alias, required: true, schema: {type: string}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes an alias (experimental)
      tags: [aliases]
      x-experimental: true
    get:
      operationId: alias
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: alias, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Alias'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes an alias (experimental)
      tags: [aliases]
      x-experimental: true
    put:
      operationId: putAlias
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: alias, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/If-Match'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/AliasChange'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Alias'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "412": {$ref: '#/components/responses/Precondition'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates or moves an alias (experimental)
      tags: [aliases]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/databases/{database}/sql:
    post:
      description: It needs the deploy scope, because it bypasses the Worker's own checks.
      operationId: runSQL
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {in: path, name: database, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/SQLRequest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/SQLResults'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Runs statements on a D1 database of a Worker, which it names by the database or by its binding (experimental)
      tags: [handler]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/inspection:
    post:
      description: It creates no version, and fails like a deploy. Only the runtime azure describes its code.
      operationId: inspectCode
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.name'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/InspectRequest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Inspection'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Loads uploaded code in a sandbox, and returns its runtime's description of it (experimental)
      tags: [functions]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/invocations:
    post:
      operationId: invoke
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/qualifier'}
        - {$ref: '#/components/parameters/X-Covey-Request-Id'}
        - {$ref: '#/components/parameters/X-Covey-Timeout-Ms'}
        - {$ref: '#/components/parameters/X-Covey-Log'}
        - {$ref: '#/components/parameters/X-Covey-Key'}
        - {$ref: '#/components/parameters/X-Covey-More-Attributes'}
        - {$ref: '#/components/parameters/X-Covey-Resend'}
        - {$ref: '#/components/parameters/X-Covey-Async'}
        - {$ref: '#/components/parameters/X-Covey-Execution'}
        - {$ref: '#/components/parameters/Idempotency-Key'}
        - {$ref: '#/components/parameters/X-Covey-Once'}
        - {$ref: '#/components/parameters/X-Covey-Delay-Ms'}
        - {$ref: '#/components/parameters/X-Covey-Group'}
        - {$ref: '#/components/parameters/X-Covey-Priority'}
        - {$ref: '#/components/parameters/X-Covey-Order-Key'}
        - {$ref: '#/components/parameters/X-Covey-Replace'}
        - {$ref: '#/components/parameters/X-Covey-Unique'}
        - {$ref: '#/components/parameters/X-Covey-After'}
        - {$ref: '#/components/parameters/traceparent'}
      requestBody: {content: {'*/*': {schema: {}}}}
      responses:
        "200": {content: {'*/*': {schema: {}}}, description: The function's response}
        "202":
          content: {application/json: {schema: {$ref: '#/components/schemas/Accepted'}}}
          description: The call is stored and runs later
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "429": {$ref: '#/components/responses/Busy'}
        "500": {$ref: '#/components/responses/FunctionError'}
        "503": {$ref: '#/components/responses/Unavailable'}
        "504": {$ref: '#/components/responses/Timeout'}
      summary: Invoke a function
      tags: [invocation]
  /v1/apps/{app}/functions/{name}/logs:
    get:
      operationId: functionLogs
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/request'}
        - {$ref: '#/components/parameters/since'}
        - {$ref: '#/components/parameters/level'}
        - {$ref: '#/components/parameters/contains'}
        - {$ref: '#/components/parameters/tail'}
        - {$ref: '#/components/parameters/follow'}
      responses:
        "200":
          content: {application/x-ndjson: {schema: {$ref: '#/components/schemas/LogLine'}}}
          description: Newline-delimited JSON. Lines in the "platform" stream name nodes whose logs may be missing.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
      summary: Read or follow the logs of a function
      tags: [telemetry]
  /v1/apps/{app}/functions/{name}/permissions:
    get:
      operationId: suggest
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/since'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Suggestion'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Suggests a function's permissions and network list from what it has used (experimental)
      tags: [functions]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/preparations:
    get:
      description: That may be for a deploy that has not finished, even the first.
      operationId: preparations
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.name'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Preparation'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the nodes that are fetching, unpacking or compiling the code of a function (experimental)
      tags: [functions]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/resolution:
    get:
      description: It is the one that gets most of the qualifier's calls.
      operationId: mapVersion
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/qualifier'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/ResolvedVersion'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the version for a series of asynchronous calls (experimental)
      tags: [handler]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/restart:
    post:
      description: A node on which a new one fails to start keeps its old ones, and has an error in the list.
      operationId: restart
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.name'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/NodeRestart'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Replaces a function's instances without failing a call, and returns once the new ones are ready (experimental)
      tags: [functions]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/rollback:
    post:
      operationId: rollback
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.name'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/RollbackRequest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Alias'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Moves an alias back to the version that it had before
      tags: [aliases]
  /v1/apps/{app}/functions/{name}/schedules:
    delete:
      description: The calls that it has submitted stay.
      operationId: deleteSchedule
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/schedule.key'}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes the function's schedule with a key (experimental)
      tags: [schedules]
      x-experimental: true
    get:
      operationId: schedules
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/marker'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Schedules'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the schedules that programs have made for a function (experimental)
      tags: [schedules]
      x-experimental: true
    put:
      description: Deploys leave it alone.
      operationId: putSchedule
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.name'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ScheduleSpec'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Schedule'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates or replaces the function's schedule with a key (experimental)
      tags: [schedules]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/submissions:
    post:
      operationId: submitInvocations
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.name'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Submissions'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Submitted'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Stores several small asynchronous calls of a function at once
      tags: [handler]
  /v1/apps/{app}/functions/{name}/versions:
    get:
      operationId: versions
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Version'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the versions of a function, oldest first
      tags: [functions]
  /v1/apps/{app}/functions/{name}/versions/{version}:
    delete:
      operationId: deleteVersion
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/path.version'}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes a version that no alias points to and no open execution runs on (experimental)
      tags: [functions]
      x-experimental: true
    get:
      operationId: version
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/path.version'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Version'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes a version
      tags: [functions]
  /v1/apps/{app}/functions/{name}/versions/{version}/code:
    get:
      operationId: download
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/path.version'}
        - {$ref: '#/components/parameters/arch'}
      responses:
        "200": {content: {application/octet-stream: {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: 'Returns a version''s code: a zip or, for the runtime go, an executable (experimental)'
      tags: [functions]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/versions/{version}/sbom:
    get:
      operationId: sbom
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/path.version'}
      responses:
        "200": {content: {application/json: {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists a version's packages, as a CycloneDX 1.6 document (experimental)
      tags: [advisories]
      x-experimental: true
  /v1/apps/{app}/functions/{name}/versions/{version}/vulnerabilities:
    get:
      operationId: scan
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/path.version'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Scan'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Matches a version's packages against the current advisories (experimental)
      tags: [advisories]
      x-experimental: true
  /v1/apps/{app}/grants:
    get:
      operationId: grants
      parameters: [{$ref: '#/components/parameters/path.app'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Grant'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the grants that an app has given or received (experimental)
      tags: [functions]
      x-experimental: true
  /v1/apps/{app}/grants/{to}:
    put:
      description: No permissions revoke the grant.
      operationId: putGrant
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: to, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Grant'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Replaces what an app grants another (experimental)
      tags: [functions]
      x-experimental: true
  /v1/apps/{app}/groups/{group}:
    get:
      description: With wait, it answers as soon as none of them waits or runs.
      operationId: group
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: group, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/wait'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Group'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Counts the calls and messages of a group (experimental)
      tags: [selection]
      x-experimental: true
  /v1/apps/{app}/groups/{group}/map:
    put:
      description: The group's counts show the last report for a day.
      operationId: reportMap
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: group, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/MapReport'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Tells the cluster how far the map is whose calls form a group (experimental)
      tags: [selection]
      x-experimental: true
  /v1/apps/{app}/invocations:
    get:
      description: Unfinished calls come first, and then the finished ones, oldest first. since and until refer to when a call was accepted. Even a short or empty page may be followed by another.
      operationId: invocations
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/function'}
        - {$ref: '#/components/parameters/group'}
        - {$ref: '#/components/parameters/call.status'}
        - {$ref: '#/components/parameters/error_type'}
        - {$ref: '#/components/parameters/cause'}
        - {$ref: '#/components/parameters/since'}
        - {$ref: '#/components/parameters/until'}
        - {$ref: '#/components/parameters/limit'}
        - {$ref: '#/components/parameters/jobs'}
        - {$ref: '#/components/parameters/running'}
        - {$ref: '#/components/parameters/marker'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Invocations'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists asynchronous calls (experimental)
      tags: [handler]
      x-experimental: true
  /v1/apps/{app}/invocations/{id}:
    delete:
      description: A waiting call will not run. A running call is stopped, and ends as cancelled whatever its handler returns. The answer is 404 for a call that has already ended.
      operationId: cancelInvocation
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.id'}]
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Cancels an asynchronous call (experimental)
      tags: [handler]
      x-experimental: true
    get:
      description: With wait, it answers as soon as the call has ended, and otherwise when that time is up.
      operationId: invocation
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.id'}
        - {$ref: '#/components/parameters/wait'}
        - {$ref: '#/components/parameters/failures'}
        - {$ref: '#/components/parameters/response'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Invocation'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the status of an asynchronous call
      tags: [handler]
  /v1/apps/{app}/invocations/{id}/attempts:
    get:
      operationId: failedAttempts
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.id'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/FailedAttempt'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists those of an asynchronous call or an event, as far as the nodes remember them, oldest first (experimental)
      tags: [survey]
      x-experimental: true
  /v1/apps/{app}/invocations/{id}/result:
    get:
      operationId: invocationResult
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/path.id'}]
      responses:
        "200": {content: {'*/*': {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the function's response to an asynchronous call, or 409 if there is none
      tags: [handler]
  /v1/apps/{app}/invocations/cancel:
    post:
      description: The selector must not be empty.
      operationId: cancelInvocations
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Selector'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Affected'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Cancels the waiting and running calls that a selector matches, however many they are (experimental)
      tags: [selection]
      x-experimental: true
  /v1/apps/{app}/invocations/delete:
    post:
      description: A failed call keeps its dead letter. The selector must not be empty.
      operationId: deleteInvocations
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Selector'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Affected'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes the results of the finished calls that a selector matches, however many they are (experimental)
      tags: [selection]
      x-experimental: true
  /v1/apps/{app}/invocations/lookup:
    post:
      operationId: lookUpInvocations
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/InvocationLookup'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/FoundInvocations'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the status of several asynchronous calls, with their responses if those are small
      tags: [handler]
  /v1/apps/{app}/invocations/redrive:
    post:
      operationId: redriveInvocations
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Selector'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Affected'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Gives the failed calls that a selector matches new attempts, however many they are (experimental)
      tags: [selection]
      x-experimental: true
  /v1/apps/{app}/invocations/release:
    post:
      operationId: releaseInvocations
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/InvocationRelease'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes the results and dead letters of finished asynchronous calls
      tags: [handler]
  /v1/apps/{app}/limits:
    put:
      operationId: putLimits
      parameters: [{$ref: '#/components/parameters/path.app'}, {$ref: '#/components/parameters/If-Match'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Limits'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "412": {$ref: '#/components/responses/Precondition'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Sets the limits of an app, or of all that match a pattern such as "pr-*" (experimental)
      tags: [apps]
      x-experimental: true
  /v1/apps/{app}/logs:
    get:
      operationId: appLogs
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/request'}
        - {$ref: '#/components/parameters/since'}
        - {$ref: '#/components/parameters/level'}
        - {$ref: '#/components/parameters/contains'}
        - {$ref: '#/components/parameters/tail'}
        - {$ref: '#/components/parameters/follow'}
      responses:
        "200":
          content: {application/x-ndjson: {schema: {$ref: '#/components/schemas/LogLine'}}}
          description: Newline-delimited JSON. Lines in the "platform" stream name nodes whose logs may be missing.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
      summary: Read or follow the logs of an app
      tags: [telemetry]
  /v1/apps/{app}/missing-code:
    post:
      operationId: missingCode
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Digests'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Digests'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Finds the blobs that an app has neither uploaded nor deployed, even if another app has them
      tags: [functions]
  /v1/apps/{app}/plan:
    post:
      description: Its error lists every missing secret, domain and permission. Create a staged version of each function that has a step, and then call CreateRelease.
      operationId: planRelease
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/AppSpec'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Plan'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Compares an app with a description, and changes nothing
      tags: [releases]
  /v1/apps/{app}/releases:
    get:
      operationId: releases
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/consistent'}
        - {$ref: '#/components/parameters/brief'}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Release'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists an app's last ten releases, newest first
      tags: [releases]
    post:
      description: It creates no release if nothing changes, so repeating it is safe.
      operationId: createRelease
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ReleaseRequest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Plan'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Makes all changes of a plan at once, and waits until the app's sources capture events
      tags: [releases]
  /v1/apps/{app}/releases/{release}:
    get:
      operationId: release
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: release, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Release'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes a release
      tags: [releases]
  /v1/apps/{app}/rollback:
    post:
      description: It keeps the sources, and pauses newer triggers. Repeating it is safe if the request names the release.
      operationId: rollbackApp
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/AppRollback'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Plan'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns an app to the versions and triggers of an earlier release
      tags: [releases]
  /v1/apps/{app}/schedules:
    get:
      operationId: appSchedules
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/marker'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Schedules'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists those of all functions, without their payloads and attributes (experimental)
      tags: [schedules]
      x-experimental: true
  /v1/apps/{app}/secrets:
    get:
      operationId: secrets
      parameters: [{$ref: '#/components/parameters/path.app'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Secret'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists an app's secrets, without their values
      tags: [secrets]
  /v1/apps/{app}/secrets/{secret}:
    delete:
      description: It fails while a version with an alias or an open execution names it. It stops the instances of other versions that have it, and waits as PutSecret does.
      operationId: deleteSecret
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: secret, required: true, schema: {type: string}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes a secret
      tags: [secrets]
    put:
      description: If an instance or a node may keep that, it fails with a conflict, and the new value stays stored.
      operationId: putSecret
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: secret, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/SecretValue'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Sets a secret, and returns once no new call can get the old value
      tags: [secrets]
  /v1/apps/{app}/sources:
    get:
      operationId: sources
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/kind'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Source'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the sources of an app
      tags: [triggers]
  /v1/apps/{app}/sources/{kind}/{source}:
    delete:
      operationId: deleteSource
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.kind'}
        - {in: path, name: source, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/triggers'}
        - {$ref: '#/components/parameters/X-Covey-Confirm'}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes a source and its data
      tags: [triggers]
    get:
      operationId: source
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.kind'}
        - {in: path, name: source, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Source'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes a source
      tags: [triggers]
    put:
      operationId: putSource
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.kind'}
        - {in: path, name: source, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/If-Match'}
        - {$ref: '#/components/parameters/If-None-Match'}
        - {$ref: '#/components/parameters/X-Covey-Confirm'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/SourceSpec'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Source'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "412": {$ref: '#/components/responses/Precondition'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates a source or replaces its settings
      tags: [triggers]
  /v1/apps/{app}/sources/{kind}/{source}/events:
    get:
      operationId: read
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.kind'}
        - {in: path, name: source, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/from'}
        - {$ref: '#/components/parameters/since'}
        - {$ref: '#/components/parameters/max'}
        - {$ref: '#/components/parameters/wait'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/StreamRecords'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the records of a source, in order (experimental)
      tags: [publish]
      x-experimental: true
    post:
      description: The body is the payload, or a CloudEvent in binary, structured or batch mode. X-Covey-Attribute-NAME headers become attributes. Requests with the same ID are deduplicated for ten minutes. A full source answers 429.
      operationId: publishOne
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.kind'}
        - {in: path, name: source, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/delay'}
        - {$ref: '#/components/parameters/Idempotency-Key'}
        - {$ref: '#/components/parameters/X-Covey-Delay-Ms'}
        - {$ref: '#/components/parameters/X-Covey-Key'}
        - {$ref: '#/components/parameters/X-Covey-Group'}
        - {$ref: '#/components/parameters/X-Covey-Priority'}
        - {$ref: '#/components/parameters/X-Covey-Replace'}
        - {$ref: '#/components/parameters/X-Covey-Request-Id'}
        - {$ref: '#/components/parameters/traceparent'}
      requestBody: {content: {'*/*': {schema: {}}}}
      responses:
        "202":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Published'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Publishes an event, or sends a message to a queue
      tags: [publish]
  /v1/apps/{app}/sources/{kind}/{source}/events/batch:
    post:
      description: On success they are durable on a majority of voters. A full source answers 429.
      operationId: publish
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.kind'}
        - {in: path, name: source, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/X-Covey-Request-Id'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/PublishRequest'}}}}
      responses:
        "202":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Published'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Publishes several events atomically
      tags: [publish]
  /v1/apps/{app}/sources/{kind}/{source}/receive:
    post:
      operationId: receive
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.kind'}
        - {in: path, name: source, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ReceiveRequest'}}}}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Received'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Receives messages from a queue (experimental)
      tags: [publish]
      x-experimental: true
  /v1/apps/{app}/sources/{kind}/{source}/settle:
    post:
      operationId: settle
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/path.kind'}
        - {in: path, name: source, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/SettleRequest'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Settles received messages (experimental)
      tags: [publish]
      x-experimental: true
  /v1/apps/{app}/stores/{store}/{source}/{operation}:
    get:
      description: The header X-Covey-Reply has the reply's attributes, encoded like a query.
      operationId: readStore
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: store, required: true, schema: {type: string}}
        - {in: path, name: source, required: true, schema: {type: string}}
        - {in: path, name: operation, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/store.key'}
        - {$ref: '#/components/parameters/options'}
      responses:
        "200": {content: {application/octet-stream: {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Runs the SDKs' operation get or list on a table or a bucket (experimental)
      tags: [stores]
      x-experimental: true
    post:
      operationId: writeStore
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: store, required: true, schema: {type: string}}
        - {in: path, name: source, required: true, schema: {type: string}}
        - {in: path, name: operation, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/store.key'}
        - {$ref: '#/components/parameters/options'}
        - {$ref: '#/components/parameters/store.type'}
      requestBody: {content: {application/octet-stream: {schema: {}}}}
      responses:
        "200": {content: {application/octet-stream: {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Runs the SDKs' operation put, delete, upload or abort on a table or a bucket, and answers as a read does (experimental)
      tags: [stores]
      x-experimental: true
  /v1/apps/{app}/survey:
    post:
      description: It also lists a page of those with one status. It changes nothing, and its time does not grow with the backlog.
      operationId: survey
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/SurveyQuery'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Survey'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Counts an app's asynchronous calls, or the messages of one queue, by status and by cause (experimental)
      tags: [survey]
      x-experimental: true
  /v1/apps/{app}/survey/groups:
    post:
      description: It changes nothing.
      operationId: surveyGroups
      parameters: [{$ref: '#/components/parameters/path.app'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/GroupQuery'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Groups'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists an app's groups with their counts (experimental)
      tags: [survey]
      x-experimental: true
  /v1/apps/{app}/tables/{table}/export:
    get:
      description: The pages show the table as it was at the first request. If a write makes that impossible, it answers 409, and the pages so far must be discarded.
      operationId: exportItems
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: table, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/export.after'}
        - {$ref: '#/components/parameters/allow_changes'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/ExportPage'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns a page of a typed table in DynamoDB's JSON export format (experimental)
      tags: [items]
      x-experimental: true
  /v1/apps/{app}/tables/{table}/import:
    post:
      description: Of two lines with one key, the later wins. If a line is invalid, it answers 400 and writes nothing. It is safe to repeat.
      operationId: importItems
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: table, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/line'}
      requestBody: {content: {application/x-ndjson: {schema: {}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Imported'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Writes up to 8 MiB of lines in DynamoDB's JSON export format to a typed table (experimental)
      tags: [items]
      x-experimental: true
  /v1/apps/{app}/tables/{table}/import/check:
    post:
      operationId: checkImport
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: table, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/line'}
      requestBody: {content: {application/x-ndjson: {schema: {}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/ImportCheck'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Validates the lines of an import, and writes nothing (experimental)
      tags: [items]
      x-experimental: true
  /v1/apps/{app}/tables/{table}/items:
    get:
      description: A typed table's are plain JSON, and are in order only within a partition. Its prefix is a JSON object with the partition key, the beginning of the sort key, or both. Any other prefix is the beginning of the partition key. Without a whole partition key, the search takes a scan.
      operationId: items
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: table, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/prefix'}
        - {$ref: '#/components/parameters/item.after'}
        - {$ref: '#/components/parameters/max'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Items'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists a table's items in key order
      tags: [items]
  /v1/apps/{app}/tables/{table}/items/{key}:
    delete:
      description: If-Match requires a revision.
      operationId: deleteItem
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: table, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/path.key'}
        - {$ref: '#/components/parameters/If-Match'}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "412": {$ref: '#/components/responses/Precondition'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes an item (experimental)
      tags: [items]
      x-experimental: true
    get:
      description: Its revision is the ETag. For a typed table, the key is a JSON object, or the bare value if there is no sort key. The response is then plain JSON without an ETag.
      operationId: item
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: table, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/path.key'}
      responses:
        "200": {content: {application/octet-stream: {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the value of an item (experimental)
      tags: [items]
      x-experimental: true
    put:
      description: If-Match requires a revision, and If-None-Match with * a new key.
      operationId: putItem
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: table, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/path.key'}
        - {$ref: '#/components/parameters/ttl'}
        - {$ref: '#/components/parameters/If-Match'}
      requestBody: {content: {application/octet-stream: {schema: {}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Revision'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "412": {$ref: '#/components/responses/Precondition'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Writes an item durably (experimental)
      tags: [items]
      x-experimental: true
  /v1/apps/{app}/tables/{table}/status:
    get:
      operationId: tableStatus
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: table, required: true, schema: {type: string}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/TableStatus'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the size of a typed table, and the state of its indexes (experimental)
      tags: [items]
      x-experimental: true
  /v1/apps/{app}/triggers:
    get:
      operationId: triggers
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {$ref: '#/components/parameters/function'}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Trigger'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the triggers of an app
      tags: [triggers]
  /v1/apps/{app}/triggers/{trigger}:
    delete:
      operationId: deleteTrigger
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: trigger, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/If-Match'}
        - {$ref: '#/components/parameters/X-Covey-Confirm'}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "412": {$ref: '#/components/responses/Precondition'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes a trigger and its backlog
      tags: [triggers]
    get:
      operationId: trigger
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: trigger, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/consistent'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Trigger'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes a trigger
      tags: [triggers]
    put:
      operationId: putTrigger
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: trigger, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/If-Match'}
        - {$ref: '#/components/parameters/If-None-Match'}
        - {$ref: '#/components/parameters/X-Covey-Confirm'}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/TriggerSpec'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Trigger'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "412": {$ref: '#/components/responses/Precondition'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates or replaces a trigger
      tags: [triggers]
  /v1/apps/{app}/triggers/{trigger}/pause:
    post:
      description: Its events are queued until it is resumed, which no deploy or rollback does.
      operationId: pauseTrigger
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: trigger, required: true, schema: {type: string}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Trigger'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Pauses a trigger (experimental)
      tags: [triggers]
      x-experimental: true
  /v1/apps/{app}/triggers/{trigger}/replay:
    post:
      operationId: replay
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: trigger, required: true, schema: {type: string}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/ReplayRequest'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Replays a source's retained events to a trigger (experimental)
      tags: [triggers]
      x-experimental: true
  /v1/apps/{app}/triggers/{trigger}/resume:
    post:
      operationId: resumeTrigger
      parameters:
        - {$ref: '#/components/parameters/path.app'}
        - {in: path, name: trigger, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/X-Covey-Confirm'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Trigger'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Ends a trigger's pause (experimental)
      tags: [triggers]
      x-experimental: true
  /v1/audit:
    get:
      description: A token that is limited to an app sees only that app's records.
      operationId: audit
      parameters:
        - {$ref: '#/components/parameters/app'}
        - {$ref: '#/components/parameters/actor'}
        - {$ref: '#/components/parameters/object'}
        - {$ref: '#/components/parameters/audit.contains'}
        - {$ref: '#/components/parameters/outcome'}
        - {$ref: '#/components/parameters/before'}
        - {$ref: '#/components/parameters/since'}
        - {$ref: '#/components/parameters/until'}
        - {$ref: '#/components/parameters/limit'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/AuditRecords'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns a page of the audit log, newest first (experimental)
      tags: [audit]
      x-experimental: true
  /v1/aws-sdk:
    get:
      description: It is empty if there are none.
      operationId: awssdk
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/AWSSDK'}}}
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes the SDKs that nodes provide to functions (experimental)
      tags: [functions]
      x-experimental: true
    put:
      description: An empty object removes them.
      operationId: putAWSSDK
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/AWSSDK'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Replaces the AWS SDKs for new instances (experimental)
      tags: [functions]
      x-experimental: true
  /v1/backup:
    get:
      description: 'Without a recipient, the header Covey-Warning says what a restore would lose. With X-Covey-Confirm: true, the backup records that its owner accepts that loss.'
      operationId: backup
      parameters: [{$ref: '#/components/parameters/recipient'}]
      responses:
        "200": {content: {'*/*': {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Takes a backup of state and code at one index
      tags: [cluster]
  /v1/backup/saved:
    put:
      operationId: recordBackup
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/SavedBackup'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Makes a backup that the caller has stored the last good one in the status
      tags: [backups]
  /v1/backup/schedule:
    delete:
      description: Its backups stay.
      operationId: deleteBackupSchedule
      responses:
        "204": {description: Done.}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Ends the schedule (experimental)
      tags: [backups]
      x-experimental: true
    get:
      operationId: backupSchedule
      parameters: [{$ref: '#/components/parameters/consistent'}]
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Backups'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes the backup schedule and the backups that it keeps (experimental)
      tags: [backups]
      x-experimental: true
    put:
      operationId: putBackupSchedule
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/BackupSchedule'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Backups'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Tests the destination, replaces the schedule and starts a backup (experimental)
      tags: [backups]
      x-experimental: true
  /v1/ca:
    get:
      description: Its SHA-256 is the last 64 characters of an API token.
      operationId: authority
      parameters: [{$ref: '#/components/parameters/hash'}]
      responses:
        "200": {content: {application/x-pem-file: {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        default: {$ref: '#/components/responses/Problem'}
      security: []
      summary: Returns the certificate of the cluster's CA
      tags: [tokens]
  /v1/ca/rotate:
    post:
      description: In between, both CAs work. The first step needs every voter, and the second every node. Both are safe to repeat.
      operationId: rotateCA
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/CARotationRequest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/CARotation'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Begins to replace the cluster's CA, or finishes that (experimental)
      tags: [tokens]
      x-experimental: true
  /v1/call-problems:
    get:
      description: The status has the same problems.
      operationId: callProblems
      parameters: [{$ref: '#/components/parameters/app'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Alert'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists what makes calls fail now, the most urgent first (experimental)
      tags: [telemetry]
      x-experimental: true
  /v1/code:
    post:
      description: A token for a prefix of apps must name the app. Each blob of an image, or of code with parts, needs app and digest, and then waits an hour for its deploy. A blob may have 4 GiB.
      operationId: upload
      parameters:
        - {$ref: '#/components/parameters/app'}
        - {in: query, name: digest, required: false, schema: {type: string}}
      requestBody: {content: {'*/*': {schema: {}}}}
      responses:
        "201":
          content: {application/json: {schema: {$ref: '#/components/schemas/Upload'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Stores code durably
      tags: [functions]
  /v1/console/links:
    post:
      operationId: consoleLink
      responses:
        "201":
          content: {application/json: {schema: {$ref: '#/components/schemas/ConsoleLink'}}}
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates a link that signs one browser in to this node's console, with the caller's token
      tags: [health]
  /v1/diagnosis:
    get:
      description: It can take several seconds.
      operationId: diagnose
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Finding'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Checks every node's ports, clock, disk and sandbox (experimental)
      tags: [cluster]
      x-experimental: true
  /v1/domains:
    get:
      operationId: domains
      parameters: [{$ref: '#/components/parameters/consistent'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Domain'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the domains that the caller may see, with their certificates (experimental)
      tags: [domains]
      x-experimental: true
  /v1/domains/{domain}:
    delete:
      description: It fails while a route uses it.
      operationId: deleteDomain
      parameters: [{$ref: '#/components/parameters/path.domain'}]
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes a domain and its certificate (experimental)
      tags: [domains]
      x-experimental: true
    put:
      description: It fails if another app has it.
      operationId: createDomain
      parameters: [{$ref: '#/components/parameters/path.domain'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/DomainRequest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Domain'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Assigns a domain to an app (experimental)
      tags: [domains]
      x-experimental: true
  /v1/domains/{domain}/certificate:
    put:
      operationId: importCertificate
      parameters: [{$ref: '#/components/parameters/path.domain'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/CertificateRequest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Domain'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Replaces a domain's certificate and ends its ACME renewals (experimental)
      tags: [domains]
      x-experimental: true
  /v1/domains/{domain}/renew:
    post:
      description: It does not wait for it.
      operationId: renewCertificate
      parameters: [{$ref: '#/components/parameters/path.domain'}]
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Domain'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Has the leader order a certificate with ACME (experimental)
      tags: [domains]
      x-experimental: true
  /v1/endpoints:
    get:
      description: It omits nodes that may never vote, which are not trusted with tokens.
      operationId: endpoints
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Endpoint'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the URLs at which a client can reach the cluster, those of voters first
      tags: [cluster]
  /v1/explain/{request}:
    get:
      operationId: explain
      parameters: [{$ref: '#/components/parameters/path.request'}, {$ref: '#/components/parameters/app'}]
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Record'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Explains the path and outcome of a request (experimental)
      tags: [telemetry]
      x-experimental: true
  /v1/functions:
    get:
      description: With brief, they lack their aliases.
      operationId: allFunctions
      parameters: [{$ref: '#/components/parameters/consistent'}, {$ref: '#/components/parameters/brief'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Function'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the functions of all apps that the caller may see
      tags: [functions]
  /v1/functions/{name}/invocations:
    post:
      operationId: invokeDefault
      parameters:
        - {$ref: '#/components/parameters/path.name'}
        - {$ref: '#/components/parameters/qualifier'}
        - {$ref: '#/components/parameters/X-Covey-Request-Id'}
        - {$ref: '#/components/parameters/X-Covey-Timeout-Ms'}
        - {$ref: '#/components/parameters/X-Covey-Log'}
        - {$ref: '#/components/parameters/X-Covey-Key'}
        - {$ref: '#/components/parameters/X-Covey-More-Attributes'}
        - {$ref: '#/components/parameters/X-Covey-Resend'}
        - {$ref: '#/components/parameters/X-Covey-Async'}
        - {$ref: '#/components/parameters/X-Covey-Execution'}
        - {$ref: '#/components/parameters/Idempotency-Key'}
        - {$ref: '#/components/parameters/X-Covey-Once'}
        - {$ref: '#/components/parameters/X-Covey-Delay-Ms'}
        - {$ref: '#/components/parameters/X-Covey-Group'}
        - {$ref: '#/components/parameters/X-Covey-Priority'}
        - {$ref: '#/components/parameters/X-Covey-Order-Key'}
        - {$ref: '#/components/parameters/X-Covey-Replace'}
        - {$ref: '#/components/parameters/X-Covey-Unique'}
        - {$ref: '#/components/parameters/X-Covey-After'}
        - {$ref: '#/components/parameters/traceparent'}
      requestBody: {content: {'*/*': {schema: {}}}}
      responses:
        "200": {content: {'*/*': {schema: {}}}, description: The function's response}
        "202":
          content: {application/json: {schema: {$ref: '#/components/schemas/Accepted'}}}
          description: The call is stored and runs later
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "429": {$ref: '#/components/responses/Busy'}
        "500": {$ref: '#/components/responses/FunctionError'}
        "503": {$ref: '#/components/responses/Unavailable'}
        "504": {$ref: '#/components/responses/Timeout'}
      summary: Invoke a function in the default app
      tags: [invocation]
  /v1/history:
    get:
      operationId: history
      parameters:
        - {$ref: '#/components/parameters/app'}
        - {$ref: '#/components/parameters/function'}
        - {$ref: '#/components/parameters/since'}
        - {$ref: '#/components/parameters/step'}
        - {$ref: '#/components/parameters/total'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/History'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns calls, errors and latencies from the nodes that respond, by default of the last hour (experimental)
      tags: [telemetry]
      x-experimental: true
  /v1/join-tokens:
    post:
      operationId: createJoinToken
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/JoinTokenRequest'}}}}
      responses:
        "201":
          content: {application/json: {schema: {$ref: '#/components/schemas/JoinToken'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates a token that lets machines join the cluster
      tags: [tokens]
  /v1/lost:
    delete:
      description: It refuses while an unreachable node may have the data.
      operationId: discardLost
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/LostReport'}}}
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes what references lost data (experimental)
      tags: [cluster]
      x-experimental: true
    get:
      operationId: lost
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/LostReport'}}}
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the data that no reachable node has (experimental)
      tags: [cluster]
      x-experimental: true
  /v1/network:
    get:
      operationId: networkRules
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/NetworkRules'}}}
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the network rules for all apps (experimental)
      tags: [apps]
      x-experimental: true
    put:
      operationId: putNetworkRules
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/NetworkRules'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Replaces the network rules for all apps (experimental)
      tags: [apps]
      x-experimental: true
  /v1/nodes:
    get:
      operationId: nodes
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/NodeStatus'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists nodes
      tags: [cluster]
  /v1/nodes/{node}:
    delete:
      description: While that is under way the status is 202, and the request must be repeated. Unless force is true, it refuses if the node is down and may hold the only copy of a blob. With now, it asks nothing of the node, and waits for neither calls nor blobs.
      operationId: removeNode
      parameters:
        - {$ref: '#/components/parameters/path.node'}
        - {$ref: '#/components/parameters/force'}
        - {$ref: '#/components/parameters/begun'}
        - {$ref: '#/components/parameters/now'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Removal'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Drains a node, moves its blobs and votes, and permanently retires its ID
      tags: [cluster]
    patch:
      description: Barring a voter returns once it has lost its votes.
      operationId: updateNode
      parameters: [{$ref: '#/components/parameters/path.node'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/NodeUpdate'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Changes a node's labels, or whether it may vote (experimental)
      tags: [cluster]
      x-experimental: true
  /v1/nodes/{node}/drain:
    post:
      operationId: drain
      parameters: [{$ref: '#/components/parameters/path.node'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/DrainRequest'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Starts or stops draining a node
      tags: [cluster]
  /v1/nodes/{node}/free-shares:
    post:
      description: The node must be down. If it is only cut off, the functions may exceed their limits until its calls end.
      operationId: freeShares
      parameters: [{$ref: '#/components/parameters/path.node'}]
      responses:
        "200":
          content:
            application/json:
              schema: {properties: {items: {items: {type: string}, type: array}}, required: [items], type: object}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Gives the shares of maxConcurrency that a node has to other nodes at once, and lists their functions (experimental)
      tags: [cluster]
      x-experimental: true
  /v1/nodes/{node}/profile:
    get:
      description: 'profile is cpu (the default), heap, allocs or goroutine. A CPU profile takes as long as wait says: 10s by default, and at most 1m.'
      operationId: profile
      parameters:
        - {$ref: '#/components/parameters/path.node'}
        - {in: query, name: profile, required: false, schema: {type: string}}
        - {$ref: '#/components/parameters/wait'}
      responses:
        "200": {content: {'*/*': {schema: {}}}, description: The result.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns a pprof profile of a node's daemon (experimental)
      tags: [cluster]
      x-experimental: true
  /v1/openapi.yaml:
    get:
      operationId: openAPI
      responses:
        "200": {content: {application/yaml: {schema: {}}}, description: The result.}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns the description of this API (experimental)
      tags: [health]
      x-experimental: true
  /v1/platforms:
    get:
      operationId: platforms
      parameters: [{$ref: '#/components/parameters/label'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Platform'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the platforms that code must be built for, the most common first
      tags: [functions]
  /v1/requests:
    get:
      operationId: requests
      parameters:
        - {$ref: '#/components/parameters/app'}
        - {$ref: '#/components/parameters/function'}
        - {$ref: '#/components/parameters/status'}
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/since'}
        - {$ref: '#/components/parameters/limit'}
        - {$ref: '#/components/parameters/marker'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Requests'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the HTTP requests among each node's last 4,096 calls (experimental)
      tags: [telemetry]
      x-experimental: true
  /v1/runtimes:
    get:
      operationId: runtimes
      parameters: [{$ref: '#/components/parameters/consistent'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Runtime'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the managed runtimes
      tags: [runtimes]
  /v1/runtimes/{runtime}:
    delete:
      operationId: deleteRuntime
      parameters: [{in: path, name: runtime, required: true, schema: {type: string}}]
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Deletes a managed runtime that no version uses (experimental)
      tags: [runtimes]
      x-experimental: true
    put:
      description: Upload its layers to the app covey-runtimes first.
      operationId: installRuntime
      parameters: [{in: path, name: runtime, required: true, schema: {type: string}}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/InstallRequest'}}}}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Runtime'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Installs or patches a managed runtime, once its interpreter and its functions have started (experimental)
      tags: [runtimes]
      x-experimental: true
  /v1/runtimes/{runtime}/rollback:
    post:
      operationId: rollbackRuntime
      parameters: [{in: path, name: runtime, required: true, schema: {type: string}}]
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Runtime'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns a managed runtime to its previous image, and forgets the current one (experimental)
      tags: [runtimes]
      x-experimental: true
  /v1/sealing-key/rotate:
    post:
      description: Every voter must be reachable. It is safe to repeat after an error.
      operationId: rotateKey
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Rotation'}}}
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Replaces the key that seals secrets, and returns when no value uses the old one (experimental)
      tags: [secrets]
      x-experimental: true
  /v1/sources:
    get:
      operationId: allSources
      parameters: [{$ref: '#/components/parameters/kind'}, {$ref: '#/components/parameters/consistent'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Source'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the sources of all apps that the caller may see (experimental)
      tags: [triggers]
      x-experimental: true
  /v1/status:
    get:
      operationId: status
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/Status'}}}
          description: The result.
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Describes the cluster as the responding node sees it
      tags: [cluster]
  /v1/tokens:
    get:
      operationId: tokens
      parameters: [{$ref: '#/components/parameters/consistent'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Token'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the tokens, without their secrets
      tags: [tokens]
    post:
      description: Its secret is shown only once, so a retry after an unknown outcome could leave behind a valid token whose secret was lost.
      operationId: createToken
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/TokenRequest'}}}}
      responses:
        "201":
          content: {application/json: {schema: {$ref: '#/components/schemas/NewToken'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Creates an API token or an access key
      tags: [tokens]
  /v1/tokens/{token}:
    delete:
      operationId: revokeToken
      parameters: [{$ref: '#/components/parameters/path.token'}]
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "404": {$ref: '#/components/responses/NotFound'}
        "409": {$ref: '#/components/responses/Conflict'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Revokes a token
      tags: [tokens]
  /v1/top:
    get:
      description: The responding node polls all nodes after each interval and reports the changes. Latencies are quantiles of logarithmic buckets, accurate to one sixteenth.
      operationId: top
      parameters: [{$ref: '#/components/parameters/interval'}, {$ref: '#/components/parameters/count'}]
      responses:
        "200":
          content: {application/x-ndjson: {schema: {$ref: '#/components/schemas/Top'}}}
          description: One line of JSON per interval. Empty lines are keepalives.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
      summary: Watch the traffic of the cluster
      tags: [telemetry]
  /v1/triggers:
    get:
      operationId: allTriggers
      parameters: [{$ref: '#/components/parameters/function'}, {$ref: '#/components/parameters/consistent'}]
      responses:
        "200":
          content:
            application/json:
              schema:
                properties: {items: {items: {$ref: '#/components/schemas/Trigger'}, type: array}}
                required: [items]
                type: object
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Lists the triggers of all apps that the caller may see (experimental)
      tags: [triggers]
      x-experimental: true
  /v1/usage:
    get:
      operationId: usage
      parameters:
        - {$ref: '#/components/parameters/app'}
        - {$ref: '#/components/parameters/function'}
        - {$ref: '#/components/parameters/since'}
        - {$ref: '#/components/parameters/until'}
      responses:
        "200":
          content: {application/json: {schema: {$ref: '#/components/schemas/UsageReport'}}}
          description: The result.
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Returns metered usage (experimental)
      tags: [telemetry]
      x-experimental: true
  /v1/voters:
    put:
      description: The votes move in the background.
      operationId: setVoters
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/VotersRequest'}}}}
      responses:
        "204": {description: Done.}
        "400": {$ref: '#/components/responses/BadRequest'}
        "401": {$ref: '#/components/responses/Unauthenticated'}
        "403": {$ref: '#/components/responses/Denied'}
        "409": {$ref: '#/components/responses/Conflict'}
        "413": {$ref: '#/components/responses/TooLarge'}
        "503": {$ref: '#/components/responses/Unavailable'}
        default: {$ref: '#/components/responses/Problem'}
      summary: Chooses the number of voters in both Raft groups (experimental)
      tags: [cluster]
      x-experimental: true
components:
  parameters:
    Idempotency-Key:
      description: Deduplicates asynchronous calls or events with the same key for ten minutes.
      in: header
      name: Idempotency-Key
      schema: {type: string}
    If-Match:
      description: The ETag that the resource must have.
      in: header
      name: If-Match
      schema: {type: string}
    If-None-Match:
      description: With *, the request fails with 409 if the resource exists.
      in: header
      name: If-None-Match
      schema: {type: string}
    Qualifier: {description: A version number or an alias., in: query, name: Qualifier, schema: {type: string}}
    X-Amz-Client-Context:
      description: JSON in base64, passed to the function.
      in: header
      name: X-Amz-Client-Context
      schema: {maxLength: 3583, type: string}
    X-Amz-Invocation-Type:
      description: DryRun returns 204. Event returns 202 once the call is stored.
      in: header
      name: X-Amz-Invocation-Type
      schema: {enum: [RequestResponse, DryRun, Event], type: string}
    X-Amz-Log-Type:
      description: Tail asks for X-Amz-Log-Result.
      in: header
      name: X-Amz-Log-Type
      schema: {enum: [None, Tail], type: string}
    X-Covey-After:
      description: The asynchronous call begins when this group has no unfinished call.
      in: header
      name: X-Covey-After
      schema: {type: string}
    X-Covey-Async:
      description: Stores the call to run later and returns 202 with its ID. Equivalent to the query parameter async=true.
      in: header
      name: X-Covey-Async
      schema: {enum: ["true"], type: string}
    X-Covey-Confirm:
      description: With true, the request may open a guarded route, or change a setting in a way that deletes data. Otherwise that fails with 409, and the error has a risk.
      in: header
      name: X-Covey-Confirm
      schema: {type: boolean}
    X-Covey-Delay-Ms:
      description: Postpones an asynchronous call or a queue's message by so many milliseconds. The limit is 366 days, or seven if the call names a version by number.
      in: header
      name: X-Covey-Delay-Ms
      schema: {type: integer}
    X-Covey-Execution:
      description: Names the execution of a durable function. A name that is in use starts nothing.
      in: header
      name: X-Covey-Execution
      schema: {pattern: '^[A-Za-z0-9_-]{1,64}$', type: string}
    X-Covey-Group:
      description: Says whose work an asynchronous call or a queue's message is, in up to 256 bytes of UTF-8. The groups of a queue take turns.
      in: header
      name: X-Covey-Group
      schema: {type: string}
    X-Covey-Key:
      description: Calls with the same key get the same version of a weighted alias and, if the function wants affinity, the same node.
      in: header
      name: X-Covey-Key
      schema: {type: string}
    X-Covey-Log:
      description: Set to tail to receive the tail of the call's log in the same response header, in base64.
      in: header
      name: X-Covey-Log
      schema: {enum: [tail], type: string}
    X-Covey-More-Attributes:
      description: The call's attributes, encoded as a URL's query, such as user_id=7&plan=pro. A header X-Covey-Attribute-NAME sets one attribute.
      in: header
      name: X-Covey-More-Attributes
      schema: {type: string}
    X-Covey-Once:
      description: With true, a queued asynchronous call gets one attempt, which must begin within a minute. It leaves no dead letter.
      in: header
      name: X-Covey-Once
      schema: {type: boolean}
    X-Covey-Order-Key:
      description: A function's asynchronous calls with the same ordering key run one at a time, in the order of their submission.
      in: header
      name: X-Covey-Order-Key
      schema: {type: string}
    X-Covey-Priority:
      description: A waiting asynchronous call or message of a higher priority goes first.
      in: header
      name: X-Covey-Priority
      schema: {enum: [high, normal, low], type: string}
    X-Covey-Replace:
      description: With true, an asynchronous call or a queue's message takes the place of the waiting one with its Idempotency-Key. If none waits, it is added.
      in: header
      name: X-Covey-Replace
      schema: {type: boolean}
    X-Covey-Request-Id:
      description: The request ID, which retries must reuse. The node generates one if it is missing.
      in: header
      name: X-Covey-Request-Id
      schema: {pattern: '^[A-Za-z0-9._-]{1,64}$', type: string}
    X-Covey-Resend:
      description: Set to unknown if the call may already have run. It then runs only if the function is idempotent.
      in: header
      name: X-Covey-Resend
      schema: {enum: [unknown], type: string}
    X-Covey-Timeout-Ms:
      description: How long the caller waits.
      in: header
      name: X-Covey-Timeout-Ms
      schema: {minimum: 1, type: integer}
    X-Covey-Unique:
      description: While an asynchronous call of the function with this key waits or runs, the response names that call as a duplicate, and no other is stored.
      in: header
      name: X-Covey-Unique
      schema: {type: string}
    actor:
      description: A token's id or description, a function's APP/NAME, or anonymous.
      in: query
      name: actor
      schema: {type: string}
    after:
      description: Only messages after this sequence number.
      in: query
      name: after
      schema: {type: integer}
    allow_changes:
      description: On the first page, lets the export go on whatever is written. It may then hold a part of a transaction.
      in: query
      name: allow_changes
      schema: {type: boolean}
    app: {description: Only this app., in: query, name: app, schema: {type: string}}
    arch:
      description: Selects one of several artifacts. The default is the first.
      in: query
      name: arch
      schema: {type: string}
    audit.contains:
      description: Text that a record must contain, in any case, such as an actor, an object as APP/NAME, or an outcome.
      in: query
      name: contains
      schema: {type: string}
    before:
      description: The last sequence number of the previous page.
      in: query
      name: before
      schema: {type: integer}
    begun:
      description: Fails unless the deletion has begun, so that repeating the request cannot overrule a resumption.
      in: query
      name: begun
      schema: {type: boolean}
    brief:
      description: If true, each release comes without its versions, canaries and triggers, and each function without its aliases.
      in: query
      name: brief
      schema: {type: boolean}
    call.status:
      description: Only calls with this status.
      in: query
      name: status
      schema: {enum: [waiting, running, succeeded, failed, cancelled, ready, delayed, retrying], type: string}
    cause:
      description: Only those whose last failure has this cause, as a survey names it.
      in: query
      name: cause
      schema: {type: string}
    consistent:
      description: If true, the read includes every acknowledged write. Requires a quorum.
      in: query
      name: consistent
      schema: {type: boolean}
    contains:
      description: Text that a line must contain, in any case.
      in: query
      name: contains
      schema: {type: string}
    count:
      description: The number of reports; 0 streams until the client disconnects.
      in: query
      name: count
      schema: {default: 0, minimum: 0, type: integer}
    dead:
      description: True lists the dead letters instead.
      in: query
      name: dead
      schema: {type: boolean}
    delay:
      description: How long to delay a queue message, such as 30s.
      in: query
      name: delay
      schema: {type: string}
    earlier:
      description: The IDs of the series' earlier calls, in which * stands for any text.
      in: query
      name: earlier
      schema: {type: string}
    error_type:
      description: Only calls whose last error has this type, such as ValueError.
      in: query
      name: error_type
      schema: {type: string}
    execution.prefix:
      description: Only the executions whose names begin with this.
      in: query
      name: prefix
      schema: {type: string}
    execution.status:
      description: Only executions with this status, such as failed.
      in: query
      name: status
      schema: {type: string}
    execution.version:
      description: Only executions on this version.
      in: query
      name: version
      schema: {type: integer}
    executions:
      description: If true, stops open durable executions. Otherwise they block the deletion.
      in: query
      name: executions
      schema: {type: boolean}
    export.after:
      description: The field next of the previous page.
      in: query
      name: after
      schema: {type: string}
    failures:
      description: Also ends the wait once more than so many of the call's attempts have failed.
      in: query
      name: failures
      schema: {type: integer}
    follow:
      description: Stream new lines. Empty lines are keepalives.
      in: query
      name: follow
      schema: {type: boolean}
    force:
      description: Deletes the node even if that loses data.
      in: query
      name: force
      schema: {type: boolean}
    from:
      description: The position to begin at; default is the oldest record.
      in: query
      name: from
      schema: {type: integer}
    function: {description: Only this function., in: query, name: function, schema: {type: string}}
    group: {description: Only those of this group., in: query, name: group, schema: {type: string}}
    hash:
      description: The SHA-256 that a token names, in hex. During a rotation, it selects the old CA for an old token.
      in: query
      name: hash
      schema: {type: string}
    interval:
      description: The time between two reports, from 100ms to 1m.
      in: query
      name: interval
      schema: {default: 1s, type: string}
    item.after:
      description: Only keys that sort after this one.
      in: query
      name: after
      schema: {type: string}
    jobs: {description: List only jobs., in: query, name: jobs, schema: {type: boolean}}
    kind: {description: Only sources of this kind., in: query, name: kind, schema: {type: string}}
    label:
      description: Counts only the nodes with these labels, each as NAME=VALUE.
      in: query
      name: label
      schema: {items: {type: string}, type: array}
    level:
      description: The lowest level to include. Lines without one count as info.
      in: query
      name: level
      schema: {enum: [debug, info, warn, error], type: string}
    limit:
      description: The maximum number of results.
      in: query
      name: limit
      schema: {default: 100, maximum: 1000, minimum: 1, type: integer}
    line:
      description: The number that errors give the body's first line. The default is 1.
      in: query
      name: line
      schema: {type: integer}
    marker:
      description: The marker that the previous page returned.
      in: query
      name: marker
      schema: {type: string}
    max:
      description: The maximum number of results; default 100.
      in: query
      name: max
      schema: {type: integer}
    now:
      description: Deletes a node that cannot be trusted, without its cooperation. Its calls fail, and data that only it has is lost.
      in: query
      name: now
      schema: {type: boolean}
    object: {description: KIND or KIND/NAME., in: query, name: object, schema: {type: string}}
    open:
      description: Only executions that have not ended.
      in: query
      name: open
      schema: {type: boolean}
    options:
      description: The operation's options, such as covey-revision, and an object's metadata, encoded like a query.
      in: query
      name: options
      schema: {type: string}
    outcome: {in: query, name: outcome, schema: {enum: [ok, refused, denied, failed], type: string}}
    path: {description: The start of the paths to include., in: query, name: path, schema: {type: string}}
    path.app: {description: The app., in: path, name: app, required: true, schema: {type: string}}
    path.digest:
      description: 'sha256: and the digest in hexadecimal.'
      in: path
      name: digest
      required: true
      schema: {type: string}
    path.domain:
      description: A host name in lowercase ASCII.
      in: path
      name: domain
      required: true
      schema: {type: string}
    path.id: {in: path, name: id, required: true, schema: {type: string}}
    path.key:
      description: Up to 1024 bytes of UTF-8, percent-encoded. It may be a URL, or have empty and dot segments.
      in: path
      name: key
      required: true
      schema: {maxLength: 1024, type: string}
    path.kind:
      description: The kind of source.
      in: path
      name: kind
      required: true
      schema: {enum: [queue, topic, bus, stream, bucket, table, postgres, outbox], type: string}
    path.name:
      description: The function or secret. Write a slash in a secret's name as %2F. Lambda's route also takes NAME:QUALIFIER, APP%2FNAME and an ARN.
      in: path
      name: name
      required: true
      schema: {type: string}
    path.node:
      description: A node's ID or unique name.
      in: path
      name: node
      required: true
      schema: {type: string}
    path.path:
      description: Passed to the function as the attribute http-path, still encoded. A web app gets it as its request path.
      in: path
      name: path
      required: true
      schema: {type: string}
    path.queue:
      description: The queue, trigger or function.
      in: path
      name: queue
      required: true
      schema: {type: string}
    path.request: {description: A request id., in: path, name: request, required: true, schema: {type: string}}
    path.seq:
      description: The sequence number of a message.
      in: path
      name: seq
      required: true
      schema: {type: integer}
    path.token: {description: The id of a token., in: path, name: token, required: true, schema: {type: string}}
    path.version:
      description: The number of a version.
      in: path
      name: version
      required: true
      schema: {minimum: 1, type: integer}
    path.waiting:
      description: The kind of queue, such as a trigger's, a function's asynchronous calls or its outgoing deliveries.
      in: path
      name: waiting
      required: true
      schema: {enum: [queue, trigger, async, send, run], type: string}
    prefix: {description: Only keys with this prefix., in: query, name: prefix, schema: {type: string}}
    qualifier:
      description: A version number, an alias or $LATEST; default is the alias live.
      in: query
      name: qualifier
      schema: {type: string}
    recipient:
      description: The age public keys to which the sealing key is encrypted.
      in: query
      name: recipient
      schema: {items: {type: string}, type: array}
    request: {description: Only lines from this request., in: query, name: request, schema: {type: string}}
    response:
      description: Adds the response of a call that has succeeded, if it has at most 64 KiB.
      in: query
      name: response
      schema: {type: boolean}
    running:
      description: List only calls that are running.
      in: query
      name: running
      schema: {type: boolean}
    schedule.key: {description: The schedule's key., in: query, name: key, required: true, schema: {type: string}}
    since:
      description: An RFC 3339 time, or a duration back from now such as 10m.
      in: query
      name: since
      schema: {type: string}
    status:
      description: An HTTP status such as 404, or a class such as 5xx.
      in: query
      name: status
      schema: {type: string}
    step:
      description: The length of a row in whole minutes, such as 5m. Without it, each version has one row.
      in: query
      name: step
      schema: {type: string}
    store.key:
      description: The key of the item or the object, or the prefix for list.
      in: query
      name: key
      schema: {type: string}
    store.type: {description: The content type of an object., in: query, name: type, schema: {type: string}}
    tail:
      description: Only this many of the newest lines.
      in: query
      name: tail
      schema: {minimum: 0, type: integer}
    total: {description: Merges all versions., in: query, name: total, schema: {type: boolean}}
    traceparent:
      description: W3C trace context, passed on.
      in: header
      name: traceparent
      schema: {type: string}
    triggers:
      description: If true, also deletes dependent triggers. Otherwise they block the deletion.
      in: query
      name: triggers
      schema: {type: boolean}
    ttl:
      description: The item's lifetime, such as 10m; 0 means no expiry. Defaults to the table's TTL.
      in: query
      name: ttl
      schema: {type: string}
    until:
      description: An RFC 3339 time, or a duration back from now.
      in: query
      name: until
      schema: {type: string}
    verbose: {description: List the checks., in: query, name: verbose, schema: {type: string}}
    wait:
      description: How long the request may wait for what it describes, such as 20s; at most 30s.
      in: query
      name: wait
      schema: {type: string}
  responses:
    BadRequest:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The request is invalid.
    Busy:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: No capacity; the call did not start.
      headers: {Retry-After: {schema: {type: string}}}
    Conflict:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The request conflicts with the current state.
    Denied:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The token lacks permission, or an app limit was exceeded.
    FunctionError:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The function or the node failed; see the code.
      headers: {X-Covey-Function-Error: {schema: {type: string}}}
    LambdaError:
      content:
        application/json:
          schema:
            properties: {Message: {type: string}, Reason: {type: string}, Type: {type: string}}
            type: object
      description: An error in Lambda's format.
      headers: {X-Amzn-ErrorType: {schema: {type: string}}}
    NotFound:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The resource does not exist.
    NotReady: {content: {text/plain: {}}, description: The node is not ready.}
    Precondition:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The resource was modified concurrently.
    Problem:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: Another error; see the code.
    Timeout:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The call timed out, and its instance is killed.
    TooLarge:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The body is too large.
    Unauthenticated:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: There is no valid token.
      headers: {WWW-Authenticate: {schema: {type: string}}}
    Unavailable:
      content: {application/problem+json: {schema: {$ref: '#/components/schemas/Problem'}}}
      description: The service is temporarily unavailable.
      headers: {Retry-After: {schema: {type: string}}}
  schemas:
    AWSSDK:
      description: AWSSDK is the archive of AWS's SDKs that nodes provide to all functions.
      properties:
        digest:
          description: '`digest` identifies an uploaded zip with the directories python and nodejs/node_modules. It is empty if there is none.'
          type: string
        packages:
          description: '`packages` lists its top-level packages as "NAME VERSION".'
          items: {type: string}
          type: array
      type: object
    Accepted:
      description: Accepted confirms that an asynchronous call is durable on a majority of voters and will run.
      properties:
        duplicate:
          description: '`duplicate` means that an earlier call has the same idempotency key or unique key, so this one will not run. `status` is then the state of that call, unless the node could not read it.'
          type: boolean
        execution:
          description: '`execution` names the execution that a call of a durable function has started. Such a call has no status of its own.'
          type: string
        id:
          description: '`id` identifies the call. A deduplicated call gets the `id` of the original.'
          type: string
        status:
          description: '`duplicate` means that an earlier call has the same idempotency key or unique key, so this one will not run. `status` is then the state of that call, unless the node could not read it.'
          enum: [waiting, running, succeeded, failed, cancelled]
          type: string
      required: [id]
      type: object
    AdvisoryData:
      description: AdvisoryData describes the cluster's advisories for one ecosystem.
      properties:
        ecosystem: {type: string}
        newest: {description: '`newest` is the latest modification of a record.', format: date-time, type: string}
        records: {minimum: 0, type: integer}
        status:
          description: '`status` is "current", "old" or "missing".'
          enum: [current, old, missing]
          type: string
      required: [ecosystem, status]
      type: object
    AdvisoryException:
      description: AdvisoryException accepts a vulnerability for a limited time.
      properties:
        expires: {format: date-time, type: string}
        id: {description: '`id` is any of the advisory''s names.', type: string}
        reason: {type: string}
      required: [id, reason, expires]
      type: object
    AdvisoryImport:
      description: AdvisoryImport replaces the data of some ecosystems, all or none.
      properties:
        digests:
          description: '`digests` identifies uploaded indexes, one per ecosystem.'
          items: {type: string}
          type: array
        force:
          description: '`force` accepts data that is older or much smaller than the cluster''s.'
          type: boolean
      required: [digests]
      type: object
    AdvisoryPolicy:
      description: AdvisoryPolicy says which vulnerabilities block an app's deploys.
      properties:
        exceptions:
          description: '`exceptions` has at most 200 items.'
          items: {$ref: '#/components/schemas/AdvisoryException'}
          type: array
        fail_on:
          description: '`fail_on` is the lowest severity that blocks: critical, high, medium, low or any.'
          type: string
      type: object
    Affected:
      description: Affected is the number of calls that a request has cancelled, redriven or deleted.
      properties: {affected: {type: integer}}
      required: [affected]
      type: object
    Alert:
      description: Alert is a problem of the cluster, and what to do about it. Commands are in backquotes.
      properties:
        function: {description: '`function` is APP/NAME, if the alert is about a function.', type: string}
        remedy: {type: string}
        rollback:
          $ref: '#/components/schemas/Rollback'
          description: '`rollback` is the one that the remedy recommends, if any.'
        severity: {enum: [critical, warning], type: string}
        text: {type: string}
        version:
          description: '`version` is the failing version, as APP/NAME:NUMBER, if the alert is about one.'
          type: string
      required: [severity, text, remedy]
      type: object
    Alias:
      description: Alias is a movable name for a version, or for a weighted pair.
      properties:
        description: {type: string}
        name: {type: string}
        other:
          description: '`other` is the second version of a pair, and `other_weight` its fraction of the calls, from 0 to 1.'
          minimum: 0
          type: integer
        other_weight:
          description: '`other` is the second version of a pair, and `other_weight` its fraction of the calls, from 0 to 1.'
          type: number
        previous:
          description: '`previous` is the version to which a rollback returns, or 0 if there is none. Only a function''s description has it.'
          minimum: 0
          type: integer
        revision:
          description: '`revision` counts changes, and is the ETag of the alias.'
          minimum: 0
          type: integer
        updated: {format: date-time, type: string}
        version: {minimum: 0, type: integer}
      required: [name, version, revision, updated]
      type: object
    AliasChange:
      description: AliasChange is the body of a PUT on an alias.
      properties:
        description: {type: string}
        other: {minimum: 0, type: integer}
        other_weight: {type: number}
        version: {description: '`version` is the target; 0 means the newest.', minimum: 0, type: integer}
      type: object
    App:
      description: App is a namespace with its limits. A limit of 0 is unset.
      properties:
        account:
          description: '`account` is the pattern, such as "pr-*", whose quotas the app shares. `limits` omits those that the app inherits. A pattern is listed like an app, with the usage of all its apps.'
          type: string
        budget_reached:
          description: '`budget_reached` is 80 or 100 once the app has used that percentage of this month''s budget.'
          minimum: 0
          type: integer
        created: {format: date-time, type: string}
        functions: {type: integer}
        limits: {$ref: '#/components/schemas/Limits'}
        name: {type: string}
        revision: {description: '`revision` identifies the limits, for If-Match.', minimum: 0, type: integer}
        state_bytes:
          description: '`state_bytes` is the estimated memory of the app''s definitions, which `state_quota_bytes` limits.'
          minimum: 0
          type: integer
        state_quota_bytes:
          description: '`state_bytes` is the estimated memory of the app''s definitions, which `state_quota_bytes` limits.'
          minimum: 0
          type: integer
        storage:
          $ref: '#/components/schemas/Storage'
          description: '`storage` is absent while the event system is unavailable.'
      required: [name, functions, created, limits, revision, state_bytes, state_quota_bytes]
      type: object
    AppFunction:
      description: AppFunction is a function of an AppSpec.
      properties:
        affinity:
          description: 'Sticky routing: with cookie or header:NAME, a web app''s client stays on one instance; with key, calls with the same key go to the same node.'
          type: string
        artifacts:
          description: '`artifacts` holds the code, at most one artifact per platform.'
          items: {$ref: '#/components/schemas/Artifact'}
          type: array
        base:
          description: Language and version that the function runs on, such as python3.13 (default from the project's files).
          type: string
        burst:
          description: Number of calls that the rate limit admits at once (at most 1000000).
          minimum: 0
          type: integer
        command: {description: 'Program and arguments to run, for http, exec, wasm or plugin.', type: string}
        concurrency:
          description: Number of calls that one instance handles at a time; by default 1000 for Go, gRPC plugins and Workers modules, 4000 for http, 64 with preload, otherwise 1 (at most 10000).
          minimum: 0
          type: integer
        data:
          description: '`data` names what the version keeps, such as "D1 database main". A deploy asks before it leaves one behind.'
          items: {type: string}
          type: array
        description: {description: Free-form description., type: string}
        durable:
          description: Run every call as a durable execution, which can wait for days and survives the loss of its node.
          type: boolean
        durable_retention_ms:
          description: How long an execution and its name are kept after its end; by default 14d (at most 90d).
          minimum: 0
          type: integer
        durable_timeout_ms:
          description: Maximum duration of a whole execution; by default 366d (at most 366d).
          minimum: 0
          type: integer
        entrypoint:
          description: Program and arguments that replace an image's ENTRYPOINT and CMD; command adds further arguments.
          type: string
        env: {additionalProperties: {type: string}, description: Environment variables., type: object}
        flags:
          description: '`flags` is the [DeployRequest.`flags`] of a staged version. With it, the plan reuses only a version that has recorded the same.'
          items: {type: string}
          type: array
        handler:
          description: 'Function to call: module.function for python and lambda, file.export for nodejs; or tasks, or tasks:MODULE,MODULE, for the tasks that the code declares.'
          type: string
        health:
          description: Path that returns a status below 400 once a web server is ready, or none to ignore an image's HEALTHCHECK.
          type: string
        health_host:
          description: Host name that the health check asks for (default the function's first domain).
          type: string
        idempotent: {description: Allow a call to be retried when its outcome is unknown., type: boolean}
        idle_ttl_ms:
          description: How long an instance is kept after its last call; by default a few minutes, or a day if the function is slow to start; a node that needs the memory stops it sooner (at most 24h).
          minimum: 0
          type: integer
        init_run:
          description: For exec and wasm, run the program once before the first call, with COVEY_INIT_RUN=1 and no input.
          type: boolean
        job:
          description: Run every call in the background, in an instance of its own, for up to 24 hours.
          type: boolean
        keyed_handlers:
          description: '`keyed_handlers` lists the handlers that need a key, if the function checks keys itself.'
          items: {type: string}
          type: array
        keyless_handlers:
          description: '`keyless_handlers` lists its other handlers. A change asks before it moves one here.'
          items: {type: string}
          type: array
        labels: {additionalProperties: {type: string}, description: '`labels` for your own use.', type: object}
        max_concurrency:
          description: Maximum number of running calls across the cluster; by default unlimited (at most 1000000).
          minimum: 0
          type: integer
        max_instances:
          description: Maximum number of instances across the cluster; by default limited by memory (at most 100000).
          minimum: 0
          type: integer
        max_queued:
          description: Maximum number of calls waiting for an instance; 0 disables waiting (default 10000; at most 1000000).
          minimum: 0
          type: integer
        memory_bytes:
          description: Memory limit of each instance; by default three quarters of its node's, or 256MiB on a node that does not overcommit (at least 16MiB; at most 1024GiB).
          minimum: 0
          type: integer
        min_instances:
          description: Number of instances to keep warm across the cluster (at most 100000).
          minimum: 0
          type: integer
        min_sandbox:
          description: Minimum sandbox level of a node that runs the function (none, hidden, isolated, full; default none).
          enum: [none, hidden, isolated, full]
          type: string
        network:
          description: 'What the function may connect to: internet, none, or names, wildcards, addresses and CIDR ranges, each with an optional port (default internet, unless an admin set another).'
          items: {type: string}
          type: array
        node_selector:
          additionalProperties: {type: string}
          description: '`labels` that a node must have to run the function.'
          type: object
        output_type: {description: 'For exec and wasm, the content type of the output.', type: string}
        permissions:
          description: '`permissions` lists what the function may do, such as "table/carts: [get, put]". If it is absent, the function may use its own app.'
          items: {type: string}
          type: array
        preload:
          description: Import a Python handler once in each instance, and fork a worker process for each concurrent call.
          type: boolean
        provisioned:
          description: '`provisioned` keeps instances warm on a schedule.'
          items: {$ref: '#/components/schemas/Provision'}
          type: array
        publish:
          description: '`publish` has patterns of the files that public routes may serve although they look private, such as "public/examples/**/*.sql". They start at the top of the package.'
          items: {type: string}
          type: array
        rate:
          description: 'Maximum calls per second: of events and asynchronous calls in the whole cluster, and of other calls on each node (at most 1000000).'
          type: number
        result_retention_ms:
          description: How long the status and the response of a finished asynchronous call or job are kept; by default 24h (at least 1s; at most 24h).
          minimum: 0
          type: integer
        runtime: {description: '`runtime` of the function.', type: string}
        scratch_bytes:
          description: Disk space for each instance's temporary files, which otherwise count as its memory (at least 16MiB; at most 1024GiB).
          minimum: 0
          type: integer
        secret_files:
          description: '`secrets` to provide as files in memory; the path is in NAME_FILE, or in VARIABLE for VARIABLE=NAME.'
          items: {type: string}
          type: array
        secrets:
          description: '`secrets` of the app to set as variables, each as NAME or VARIABLE=NAME.'
          items: {type: string}
          type: array
        single_version:
          description: '`single_version` means that only the live version may run, because its instances own data. Like the next four fields, it comes from the translator of another platform''s project.'
          type: boolean
        start_timeout_ms:
          description: Time that an instance gets to start, extended up to four times as long while it is busy; by default 10s, or 30s for http and lambda (at most 5m).
          minimum: 0
          type: integer
        state_bucket:
          description: '`state_bucket` is the bucket in which instances keep their data. Writing to it needs the deploy scope.'
          type: string
        stop_timeout_ms:
          description: Time that an instance gets to exit before it is killed; by default 10s (at most 5m).
          minimum: 0
          type: integer
        stream_output:
          description: For exec and wasm, send the output as the program writes it, with no limit on its size.
          type: boolean
        task_defaults:
          $ref: '#/components/schemas/TaskSettings'
          description: '`task_defaults` holds for the tasks whose code does not say otherwise.'
        tasks:
          additionalProperties: {$ref: '#/components/schemas/TaskSettings'}
          description: '`tasks` overrides what the code declares, by the task''s name.'
          type: object
        temporary_databases:
          description: '`temporary_databases` has patterns of the database files that an instance may write, although they are lost with each instance.'
          items: {type: string}
          type: array
        timeout_ms:
          description: Maximum run time of a call; by default 30s, or 5m for http, 15m for workerd and for covey map, and 1h for a job; only a job may exceed 15m (at most 24h).
          minimum: 0
          type: integer
        version:
          description: '`version` is the staged version that the plan has asked for. It is 0 in the request for that plan.'
          minimum: 0
          type: integer
      required: [artifacts]
      type: object
    AppRollback:
      description: AppRollback returns an app to an earlier release.
      properties:
        base:
          description: '`base`, if set, is that of the plan. It also confirms the steps that overwrite something, which fail without it.'
          type: string
        dry_run: {description: '`dry_run` only returns the plan.', type: boolean}
        no_check: {description: '`no_check` skips the start of the release''s versions.', type: boolean}
        only: {description: '`only` limits the rollback to one function and its triggers.', type: string}
        project:
          description: '`project` is as in AppSpec, if a folder has chosen what to roll back. Undoing another project''s deploy needs a confirmation.'
          type: string
        to:
          description: '`to` is the release. The default is the newest earlier one that has not been rolled back.'
          minimum: 0
          type: integer
      type: object
    AppSource:
      description: AppSource is a source of an AppSpec.
      properties:
        connection: {description: '`connection` to the server that holds the events.', type: string}
        deduplicate:
          description: Drop a message of an SQS client if one with the same body arrived in the last ten minutes.
          type: boolean
        delay_ms:
          description: How long to delay the delivery of a new message (at most 366d).
          minimum: 0
          type: integer
        description: {description: Free-form description., type: string}
        expires:
          description: Attribute that holds the date when an item of a typed table expires, in seconds since 1970.
          type: string
        given:
          description: '`given` names the settings to apply with [AppSpec.Only], as in covey.yaml. The others keep their values.'
          items: {type: string}
          type: array
        images:
          description: 'What a typed table''s events contain: the item before and after the change (the default), one of the two, or only its keys (both, new, old, keys).'
          enum: [both, new, old, keys]
          type: string
        indexes:
          description: Secondary indexes of a typed table, by name; each has the field key, and optionally the fields local and include.
        item_ttl_ms:
          description: Lifetime of items that are written without a TTL (at most 3650d).
          minimum: 0
          type: integer
        key:
          description: Partition key and optional sort key of a typed table, each as NAME, NAME:number or NAME:binary.
          items: {type: string}
          type: array
        max_receives:
          description: Number of times a client can receive a message before it is dead-lettered (default 5; at most 1000).
          minimum: 0
          type: integer
        ordered: {description: Deliver messages in order even if they have no key., type: boolean}
        remote:
          description: Name of the topic or stream on the connection's server (default the source's name).
          type: string
        retention_ms:
          description: How long events are retained for reading and replay (at least 1s; at most 365d).
          minimum: 0
          type: integer
        tables:
          description: '`tables` whose changes become events, each as TABLE or SCHEMA.TABLE.'
          items: {type: string}
          type: array
        tasks: {description: '`tasks` and functions that its rows may call.', items: {type: string}, type: array}
        visibility_timeout_ms:
          description: How long a received message stays hidden from other consumers (default 30s; at most 12h).
          minimum: 0
          type: integer
      type: object
    AppSpec:
      description: AppSpec is what an app should consist of. A release removes the functions and triggers that it leaves out, unless `only` is set. It never removes a source.
      properties:
        connections:
          additionalProperties: {$ref: '#/components/schemas/ConnectionSpec'}
          description: '`connections` defines those to Kafka, NATS and PostgreSQL. One without a URL only has to exist.'
          type: object
        fail_on:
          description: '`fail_on` is a threshold as in AdvisoryPolicy, for the functions that get no new version.'
          type: string
        folder:
          description: '`folder` is HOST:PATH of the description, with `only`. It comes back in a Predecessor. Send it only after a plan with RecordsFolder.'
          type: string
        force: {description: '`force` plans a new version of every function.', type: boolean}
        functions: {additionalProperties: {$ref: '#/components/schemas/AppFunction'}, type: object}
        migration:
          description: '`migration` names a job. If the plan has a step for it, the client runs it before it stages the other functions.'
          type: string
        only:
          description: '`only` limits the release to one function, its triggers and the sources that they use.'
          type: string
        profile:
          description: '`project` and `profile` say where the description comes from. A release from other ones than the last needs a confirmation. A project is REPOSITORY[:FOLDER]. An empty part is unknown, and matches any.'
          type: string
        project:
          description: '`project` and `profile` say where the description comes from. A release from other ones than the last needs a confirmation. A project is REPOSITORY[:FOLDER]. An empty part is unknown, and matches any.'
          type: string
        prune: {description: '`prune` removes that function''s other triggers.', type: boolean}
        replaces:
          description: '`replaces` names a function that the one in `only` takes the place of. The release removes it, and its triggers pass to the new function or end. It has no effect if there is no such function.'
          type: string
        secrets:
          description: '`secrets` names those that must exist, besides the ones that functions and connections name.'
          items: {type: string}
          type: array
        sources:
          additionalProperties: {$ref: '#/components/schemas/AppSource'}
          description: '`sources` are keyed by KIND/NAME.'
          type: object
        triggers:
          additionalProperties: {$ref: '#/components/schemas/TriggerSpec'}
          description: '`triggers` may use sources that are not listed. Those keep their settings, or get the defaults.'
          type: object
      type: object
    Artifact:
      description: Artifact is the code of a version for one operating system and architecture.
      properties:
        arch: {description: '`os` and `arch` are Go''s names; empty means any.', type: string}
        digest:
          description: '`digest` is "sha256:" and the hexadecimal digest, as the upload returned it.'
          type: string
        image:
          $ref: '#/components/schemas/Image'
          description: '`image` is set for a container image. `digest` is then that of its OCI configuration.'
        interpreter:
          description: '`interpreter` limits the code to the nodes whose own interpreter has this version, such as python3.11.'
          type: string
        os: {description: '`os` and `arch` are Go''s names; empty means any.', type: string}
        parts:
          description: '`parts` are further zips, up to 127, which nodes unpack together with the code. Upload each with its digest. No file may be in two of them.'
          items: {$ref: '#/components/schemas/Blob'}
          type: array
        size: {minimum: 0, type: integer}
      required: [digest, size]
      type: object
    AttemptRecord:
      description: AttemptRecord describes one attempt on one node.
      properties:
        cold: {type: boolean}
        error: {type: string}
        node: {type: string}
        reason: {description: '`reason` is why the node was chosen.', type: string}
        started:
          description: '`started` is set if the function may have started in a failed attempt.'
          type: boolean
        steps: {items: {$ref: '#/components/schemas/Step'}, type: array}
        timed_out: {description: '`timed_out` is set if the function ran until its time was up.', type: boolean}
        took_ms: {type: number}
      required: [node, reason, cold, steps, took_ms, started]
      type: object
    AuditRecord:
      description: AuditRecord says who did or attempted what.
      properties:
        action: {type: string}
        actor:
          description: '`actor` is the id of a token or access key, a function''s "app/name:version", "local" for a node''s own token, "covey" for the cluster itself, or "anonymous".'
          type: string
        actor_description: {type: string}
        address: {type: string}
        app: {description: '`app` is empty for an object that belongs to the cluster.', type: string}
        detail: {type: string}
        node:
          description: '`node` is the ID of the node that the request came through. `node_name` is its current or last name, unless another node has that too.'
          type: string
        node_name:
          description: '`node` is the ID of the node that the request came through. `node_name` is its current or last name, unless another node has that too.'
          type: string
        object: {type: string}
        outcome:
          description: '`outcome` is "ok", "refused", "denied" or "failed". `reason` explains the last three.'
          enum: [ok, refused, denied, failed]
          type: string
        reason:
          description: '`outcome` is "ok", "refused", "denied" or "failed". `reason` explains the last three.'
          type: string
        request_id: {type: string}
        seq: {minimum: 0, type: integer}
        suppressed:
          description: '`suppressed` counts the earlier records of this actor that a rate limit dropped.'
          minimum: 0
          type: integer
        time: {format: date-time, type: string}
        unverified:
          description: '`unverified` means that the record is only the word of `node`, which was not a voter.'
          type: boolean
      required: [seq, time, actor, action, object, outcome]
      type: object
    AuditRecords:
      description: AuditRecords is a page of the audit log, newest first.
      properties:
        items: {items: {$ref: '#/components/schemas/AuditRecord'}, type: array}
        more: {description: '`more` reports that older records match too.', type: boolean}
      required: [items, more]
      type: object
    Backfill:
      description: Backfill is the pass that applies new indexes, or a changed expiry, to a typed table's items.
      properties:
        app: {type: string}
        done:
          description: '`done` is how many items it has reached. It exceeds `items` if enough of them have been deleted since.'
          minimum: 0
          type: integer
        error:
          description: '`error` is the cause if the last step has failed. The cluster keeps trying.'
          type: string
        expiry: {description: '`expiry` means that it applies a changed expiry.', type: boolean}
        indexes: {description: '`indexes` names those that it builds.', items: {type: string}, type: array}
        items:
          description: '`done` is how many items it has reached. It exceeds `items` if enough of them have been deleted since.'
          minimum: 0
          type: integer
        remedy: {description: '`remedy` is set if `error` lasts until an operator acts.', type: string}
        table: {type: string}
      required: [app, table, done, items]
      type: object
    Backlog:
      description: Backlog holds the sizes of an app's queues and streams.
      properties:
        queues: {items: {$ref: '#/components/schemas/QueueStatus'}, type: array}
        streams: {items: {$ref: '#/components/schemas/StreamStatus'}, type: array}
      required: [queues, streams]
      type: object
    BackupFile:
      description: BackupFile describes one backup.
      properties:
        age_ms: {type: integer}
        bytes: {type: integer}
        location: {description: '`location` is a path or an s3:// URL.', type: string}
        node: {description: '`node` is the name of the node that wrote a scheduled backup.', type: string}
        skipped: {description: '`skipped` counts the blobs that it lacks.', type: integer}
        started:
          description: '`started` is when the backup began. It holds every write that was acknowledged by then.'
          format: date-time
          type: string
      required: [location, started, age_ms, bytes]
      type: object
    BackupSchedule:
      description: BackupSchedule says where and how often the cluster backs itself up.
      properties:
        destination:
          description: '`destination` is an absolute directory on the node, or s3://BUCKET/PREFIX?endpoint=URL.'
          type: string
        every_ms: {description: '`every_ms` is the time between the starts of two backups.', type: integer}
        keep:
          description: '`keep` is the number of complete backups that retention keeps, from 1 to 500.'
          type: integer
        node:
          description: '`node` is the name or ID of the node that writes. By default, the leader writes to an S3 store, and a directory stays on its node or, if it is new, is on the responding node.'
          type: string
        recipients:
          description: '`recipients` are the age public keys that can recover the sealing key.'
          items: {type: string}
          type: array
        without_secrets:
          description: '`without_secrets` accepts backups that have no recipients, and so cannot restore secrets, variables and access keys. Otherwise such a backup is written, but is not good.'
          type: boolean
      required: [destination, every_ms, keep]
      type: object
    Backups:
      description: Backups describes the backup schedule and its results.
      properties:
        files:
          description: '`files` lists the backups that the schedule keeps, oldest first.'
          items: {$ref: '#/components/schemas/BackupFile'}
          type: array
        loses_secrets:
          description: '`loses_secrets` means that the backups are not good, because the cluster has sealed values that they cannot restore.'
          type: boolean
        next:
          description: '`running` is the backup in progress, if any. Otherwise `next` is when one starts.'
          format: date-time
          type: string
        problems:
          description: '`problems` are those that the status shows about backups.'
          items: {$ref: '#/components/schemas/Alert'}
          type: array
        running:
          $ref: '#/components/schemas/BackupFile'
          description: '`running` is the backup in progress, if any. Otherwise `next` is when one starts.'
        schedule: {$ref: '#/components/schemas/BackupSchedule', description: '`schedule` is absent if there is none.'}
      required: [files]
      type: object
    Blob:
      description: Blob identifies an uploaded archive.
      properties: {digest: {type: string}, size: {minimum: 0, type: integer}}
      required: [digest, size]
      type: object
    BlobStoreStatus:
      description: BlobStoreStatus describes the cluster's S3 store. The figures are sums over the nodes.
      properties:
        cached_bytes: {type: integer}
        pending:
          description: '`pending` counts the replicas that await migration, and `pending_bytes` is their size.'
          type: integer
        pending_bytes:
          description: '`pending` counts the replicas that await migration, and `pending_bytes` is their size.'
          type: integer
        unreported:
          description: '`unreported` counts the nodes that the figures omit. Migration is done when it and `pending` are 0.'
          type: integer
        url: {description: '`url` is the prefix that belongs to the cluster.', type: string}
      required: [url, cached_bytes, pending, pending_bytes, unreported]
      type: object
    BodyLimit:
      description: BodyLimit is a node's --max-body.
      properties: {max_bytes: {type: integer}}
      required: [max_bytes]
      type: object
    CARotation:
      description: CARotation is the state of the last rotation.
      properties:
        behind:
          description: '`behind` names the nodes that have not taken this step yet.'
          items: {type: string}
          type: array
        changed:
          description: '`changed` is when the rotation began or was finished.'
          format: date-time
          type: string
        finished: {description: '`finished` is false while both CAs work.', type: boolean}
        hash: {description: '`hash` is the SHA-256 of the new CA, in hex.', type: string}
        tokens:
          description: '`tokens` lists the unexpired API and join tokens that name an earlier CA.'
          items: {$ref: '#/components/schemas/Token'}
          type: array
      required: [hash, finished, changed, behind, tokens]
      type: object
    CARotationRequest:
      description: CARotationRequest asks for a step of the rotation of the cluster's CA.
      properties:
        finish:
          description: '`finish` ends the trust in the old CA. Without it, a rotation begins unless one is unfinished.'
          type: boolean
      type: object
    CallBacklog:
      description: CallBacklog describes all asynchronous calls of a function, so that a caller can send as many as the cluster takes.
      properties:
        delayed:
          description: '`running` counts the calls that nodes have taken, `waiting` those that are ready for a node, and `delayed` those that wait for a retry.'
          type: integer
        quota_bytes:
          description: '`used_bytes` is about how much the app stores, and `quota_bytes` how much it may.'
          type: integer
        running:
          description: '`running` counts the calls that nodes have taken, `waiting` those that are ready for a node, and `delayed` those that wait for a retry.'
          type: integer
        used_bytes:
          description: '`used_bytes` is about how much the app stores, and `quota_bytes` how much it may.'
          type: integer
        waiting:
          description: '`running` counts the calls that nodes have taken, `waiting` those that are ready for a node, and `delayed` those that wait for a retry.'
          type: integer
      required: [running, waiting, delayed, used_bytes, quota_bytes]
      type: object
    CallGroup:
      description: CallGroup counts a version's calls that failed alike, or that took at least a second.
      properties:
        app: {type: string}
        calls: {minimum: 0, type: integer}
        error: {type: string}
        failed: {type: boolean}
        function: {type: string}
        last: {description: The rest describes the latest of the calls., format: date-time, type: string}
        outcome: {type: string}
        request_id: {type: string}
        task: {description: '`task` is the one that was called, if the function has tasks.', type: string}
        took_ms: {type: number}
        version: {minimum: 0, type: integer}
      required: [app, function, version, failed, calls, last, request_id, took_ms]
      type: object
    CallbackAnswer:
      description: CallbackAnswer answers a callback. It has at most one of a result, an error and a heartbeat.
      properties:
        error: {description: '`error` makes the callback fail with this message.', type: string}
        heartbeat: {description: '`heartbeat` only restarts the callback''s heartbeat timeout.', type: boolean}
        id: {type: string}
        result: {type: string}
      required: [id]
      type: object
    Cause:
      description: Cause counts the failures whose errors begin with the same line, apart from the words with digits.
      properties:
        cause: {type: string}
        count: {minimum: 0, type: integer}
        dead_letters: {description: '`dead_letters` is how many of them can be redriven.', minimum: 0, type: integer}
      required: [cause, count, dead_letters]
      type: object
    CertificateRequest:
      description: CertificateRequest imports a certificate chain and its private key, both in PEM.
      properties:
        chain: {description: '`chain` has the leaf first.', type: string}
        key: {description: '`key` is never returned by the API.', type: string}
      required: [chain, key]
      type: object
    Change:
      description: Change is a setting in which a new version differs from the one that was live.
      properties:
        from:
          description: '`from` and `to` are for display. They are empty if not set, and "(redacted)" for a variable.'
          type: string
        setting:
          description: '`setting` is a flag''s name, such as "memory", or an entry, such as "env.TOKEN".'
          type: string
        to:
          description: '`from` and `to` are for display. They are empty if not set, and "(redacted)" for a variable.'
          type: string
      required: [setting]
      type: object
    Code:
      description: Code is the stable name of an error. Clients switch on it, never on the text.
      type: string
    CodeRoom:
      description: CodeRoom says whether code fits. It counts only what the app does not have yet, in bytes.
      properties:
        disk_free:
          description: '`disk_free` is the most that any node has. It is absent if a node did not answer, or if little is needed.'
          minimum: 0
          type: integer
        disk_needed:
          description: '`disk_needed` is the spare disk space that a node needs to store and unpack the code.'
          minimum: 0
          type: integer
        quota_free: {minimum: 0, type: integer}
        quota_needed: {minimum: 0, type: integer}
      required: [quota_needed, quota_free, disk_needed]
      type: object
    CodeSize:
      description: CodeSize has the sizes of one archive, in bytes.
      properties:
        digest: {type: string}
        size: {minimum: 0, type: integer}
        unpacked: {description: '`unpacked` includes 4 KiB for each file and directory.', minimum: 0, type: integer}
      required: [digest, size, unpacked]
      type: object
    CodeSizes:
      description: CodeSizes describes code before its upload.
      properties: {archives: {items: {$ref: '#/components/schemas/CodeSize'}, type: array}}
      required: [archives]
      type: object
    Connection:
      description: Connection is a server outside the cluster, as the answering node has last seen it.
      properties:
        access_key_id:
          description: '`access_key_id` and `secret_access_key` are stored sealed, and no response contains them.'
          type: string
        app: {type: string}
        body: {description: '`body` is the payload of the event if empty.', type: string}
        ca:
          description: '`ca` replaces the CAs of the machine. It is PEM, like `certificate` and the value of `key_secret`.'
          type: string
        certificate:
          description: '`ca` replaces the CAs of the machine. It is PEM, like `certificate` and the value of `key_secret`.'
          type: string
        content_type: {type: string}
        endpoint:
          description: '`endpoint` is the `url` of a compatible server. Empty means AWS itself.'
          type: string
        error:
          description: '`state` is "pending" until the server has answered or failed. It is "unchecked" for HTTP, SMTP and AWS, which are contacted only when they are used, and "degraded" if the server answers, but a user has a problem. `error` says why it is "failed" or "paused".'
          type: string
        header:
          additionalProperties: {type: string}
          description: '`header` is stored sealed, and no response contains it.'
          type: object
        header_names: {items: {type: string}, type: array}
        key_secret:
          description: '`ca` replaces the CAs of the machine. It is PEM, like `certificate` and the value of `key_secret`.'
          type: string
        mail_from: {type: string}
        mail_subject: {type: string}
        mail_to: {items: {type: string}, type: array}
        method: {description: '`method` is POST if empty.', enum: [POST, PUT, PATCH], type: string}
        name: {type: string}
        password_secret:
          description: '`password_secret` names the secret that holds the password, or a NATS token or credentials file.'
          type: string
        secret_access_key:
          description: '`access_key_id` and `secret_access_key` are stored sealed, and no response contains them.'
          type: string
        service:
          description: '`service` lists the signing names of the services that a connection to aws://REGION passes on.'
          items: {type: string}
          type: array
        state:
          description: '`state` is "pending" until the server has answered or failed. It is "unchecked" for HTTP, SMTP and AWS, which are contacted only when they are used, and "degraded" if the server answers, but a user has a problem. `error` says why it is "failed" or "paused".'
          enum: [ok, degraded, failed, paused, pending, unchecked]
          type: string
        updated: {format: date-time, type: string}
        url:
          description: '`url` is ENGINE[+tls]://[USER@]HOST[:PORT][,HOST…][/DATABASE][?OPTIONS], or an http, https, smtp, smtps or smtp+insecure `url`. Those are stored sealed, and responses contain only their scheme and host. With aws://REGION, the connection passes AWS''s services on.'
          type: string
        used_by: {items: {$ref: '#/components/schemas/ConnectionUser'}, type: array}
      required: [app, name, url, state, updated]
      type: object
    ConnectionProblem:
      description: ConnectionProblem is a failure of a ConnectionUser.
      properties:
        nodes:
          description: '`nodes` names the nodes that report it, if it is theirs.'
          items: {type: string}
          type: array
        remedy: {type: string}
        text: {type: string}
        time: {description: '`time` is set for an incident.', format: date-time, type: string}
      required: [text]
      type: object
    ConnectionSpec:
      description: ConnectionSpec says how to reach a server. Kafka, NATS and PostgreSQL take the secrets and certificates. HTTP and SMTP take the other settings, whose texts are templates with placeholders such as {{data.total}}.
      properties:
        access_key_id:
          description: '`access_key_id` and `secret_access_key` are stored sealed, and no response contains them.'
          type: string
        body: {description: '`body` is the payload of the event if empty.', type: string}
        ca:
          description: '`ca` replaces the CAs of the machine. It is PEM, like `certificate` and the value of `key_secret`.'
          type: string
        certificate:
          description: '`ca` replaces the CAs of the machine. It is PEM, like `certificate` and the value of `key_secret`.'
          type: string
        content_type: {type: string}
        endpoint:
          description: '`endpoint` is the `url` of a compatible server. Empty means AWS itself.'
          type: string
        header:
          additionalProperties: {type: string}
          description: '`header` is stored sealed, and no response contains it.'
          type: object
        key_secret:
          description: '`ca` replaces the CAs of the machine. It is PEM, like `certificate` and the value of `key_secret`.'
          type: string
        mail_from: {type: string}
        mail_subject: {type: string}
        mail_to: {items: {type: string}, type: array}
        method: {description: '`method` is POST if empty.', enum: [POST, PUT, PATCH], type: string}
        password_secret:
          description: '`password_secret` names the secret that holds the password, or a NATS token or credentials file.'
          type: string
        secret_access_key:
          description: '`access_key_id` and `secret_access_key` are stored sealed, and no response contains them.'
          type: string
        service:
          description: '`service` lists the signing names of the services that a connection to aws://REGION passes on.'
          items: {type: string}
          type: array
        url:
          description: '`url` is ENGINE[+tls]://[USER@]HOST[:PORT][,HOST…][/DATABASE][?OPTIONS], or an http, https, smtp, smtps or smtp+insecure `url`. Those are stored sealed, and responses contain only their scheme and host. With aws://REGION, the connection passes AWS''s services on.'
          type: string
      required: [url]
      type: object
    ConnectionTest:
      description: ConnectionTest is an event to send once to an HTTP or SMTP connection.
      properties:
        attributes: {additionalProperties: {type: string}, type: object}
        content_type: {type: string}
        data: {contentEncoding: base64, type: string}
      type: object
    ConnectionTestResult:
      description: ConnectionTestResult is the outcome of a ConnectionTest.
      properties: {error: {description: '`error` is empty if the server accepted the event.', type: string}}
      type: object
    ConnectionUser:
      description: ConnectionUser is a trigger or a source that uses a connection.
      properties:
        error: {description: '`error` is the first of `problems`, as one line.', type: string}
        group:
          description: '`group` names its consumer group, durable consumer or replication slot.'
          type: string
        incidents:
          description: '`problems` are current. `incidents`, such as gaps, have happened and stay until they are cleared.'
          items: {$ref: '#/components/schemas/ConnectionProblem'}
          type: array
        lag:
          description: '`lag` counts the events on the server that are not acknowledged.'
          minimum: 0
          type: integer
        name: {description: '`name` is KIND/APP/NAME.', type: string}
        paused: {description: '`paused` means that the trigger is paused.', type: boolean}
        problems:
          description: '`problems` are current. `incidents`, such as gaps, have happened and stay until they are cleared.'
          items: {$ref: '#/components/schemas/ConnectionProblem'}
          type: array
        retained_bytes:
          description: '`retained_bytes` is the write-ahead log that a replication slot holds back.'
          minimum: 0
          type: integer
      required: [name, lag]
      type: object
    ConsoleLink:
      description: ConsoleLink signs one browser in to the console.
      properties: {expires: {format: date-time, type: string}, url: {type: string}}
      required: [url, expires]
      type: object
    DataStatus:
      description: DataStatus counts the copies of blobs, which hold code, layers, large payloads and objects.
      properties:
        blobs: {type: integer}
        copies: {description: '`copies` is how many each blob should have, or 0 with an S3 store.', type: integer}
        lost:
          description: '`unavailable` and `lost` count the blobs with no copy. They are lost if no node is unreachable.'
          type: integer
        repaired: {description: '`repaired` counts the copies that the repair in progress has made.', type: integer}
        transient:
          description: '`transient` counts the payloads and results of calls that need one copy fewer.'
          type: integer
        unavailable:
          description: '`unavailable` and `lost` count the blobs with no copy. They are lost if no node is unreachable.'
          type: integer
        under_replicated:
          description: '`under_replicated` counts the blobs with fewer on the nodes that respond.'
          type: integer
      required: [blobs, copies, under_replicated, repaired, unavailable, lost]
      type: object
    DeployRequest:
      description: DeployRequest is the body of a PUT on a function.
      properties:
        affinity:
          description: 'Sticky routing: with cookie or header:NAME, a web app''s client stays on one instance; with key, calls with the same key go to the same node.'
          type: string
        artifacts:
          description: '`artifacts` holds the code, at most one artifact per platform.'
          items: {$ref: '#/components/schemas/Artifact'}
          type: array
        base:
          description: Language and version that the function runs on, such as python3.13 (default from the project's files).
          type: string
        burst:
          description: Number of calls that the rate limit admits at once (at most 1000000).
          minimum: 0
          type: integer
        command: {description: 'Program and arguments to run, for http, exec, wasm or plugin.', type: string}
        concurrency:
          description: Number of calls that one instance handles at a time; by default 1000 for Go, gRPC plugins and Workers modules, 4000 for http, 64 with preload, otherwise 1 (at most 10000).
          minimum: 0
          type: integer
        data:
          description: '`data` names what the version keeps, such as "D1 database main". A deploy asks before it leaves one behind.'
          items: {type: string}
          type: array
        description: {description: Free-form description., type: string}
        durable:
          description: Run every call as a durable execution, which can wait for days and survives the loss of its node.
          type: boolean
        durable_retention_ms:
          description: How long an execution and its name are kept after its end; by default 14d (at most 90d).
          minimum: 0
          type: integer
        durable_timeout_ms:
          description: Maximum duration of a whole execution; by default 366d (at most 366d).
          minimum: 0
          type: integer
        entrypoint:
          description: Program and arguments that replace an image's ENTRYPOINT and CMD; command adds further arguments.
          type: string
        env: {additionalProperties: {type: string}, description: Environment variables., type: object}
        fail_on:
          description: '`fail_on` is a threshold as in AdvisoryPolicy, which applies in addition to the app''s.'
          type: string
        flags:
          description: '`flags` names the settings that came from flags, as a Change does. All others came from covey.yaml. If it is absent, that is unknown. Send it only if [Plan.RecordsFlags] is set.'
          items: {type: string}
          type: array
        handler:
          description: 'Function to call: module.function for python and lambda, file.export for nodejs; or tasks, or tasks:MODULE,MODULE, for the tasks that the code declares.'
          type: string
        health:
          description: Path that returns a status below 400 once a web server is ready, or none to ignore an image's HEALTHCHECK.
          type: string
        health_host:
          description: Host name that the health check asks for (default the function's first domain).
          type: string
        idempotent: {description: Allow a call to be retried when its outcome is unknown., type: boolean}
        idle_ttl_ms:
          description: How long an instance is kept after its last call; by default a few minutes, or a day if the function is slow to start; a node that needs the memory stops it sooner (at most 24h).
          minimum: 0
          type: integer
        init_run:
          description: For exec and wasm, run the program once before the first call, with COVEY_INIT_RUN=1 and no input.
          type: boolean
        job:
          description: Run every call in the background, in an instance of its own, for up to 24 hours.
          type: boolean
        keep_live: {description: '`keep_live` leaves the alias "live" where it is.', type: boolean}
        keyed_handlers:
          description: '`keyed_handlers` lists the handlers that need a key, if the function checks keys itself.'
          items: {type: string}
          type: array
        keyless_handlers:
          description: '`keyless_handlers` lists its other handlers. A change asks before it moves one here.'
          items: {type: string}
          type: array
        labels: {additionalProperties: {type: string}, description: '`labels` for your own use.', type: object}
        max_concurrency:
          description: Maximum number of running calls across the cluster; by default unlimited (at most 1000000).
          minimum: 0
          type: integer
        max_instances:
          description: Maximum number of instances across the cluster; by default limited by memory (at most 100000).
          minimum: 0
          type: integer
        max_queued:
          description: Maximum number of calls waiting for an instance; 0 disables waiting (default 10000; at most 1000000).
          minimum: 0
          type: integer
        memory_bytes:
          description: Memory limit of each instance; by default three quarters of its node's, or 256MiB on a node that does not overcommit (at least 16MiB; at most 1024GiB).
          minimum: 0
          type: integer
        min_instances:
          description: Number of instances to keep warm across the cluster (at most 100000).
          minimum: 0
          type: integer
        min_sandbox:
          description: Minimum sandbox level of a node that runs the function (none, hidden, isolated, full; default none).
          enum: [none, hidden, isolated, full]
          type: string
        network:
          description: 'What the function may connect to: internet, none, or names, wildcards, addresses and CIDR ranges, each with an optional port (default internet, unless an admin set another).'
          items: {type: string}
          type: array
        no_check:
          description: '`no_check` creates the version without starting an instance of it first.'
          type: boolean
        node_selector:
          additionalProperties: {type: string}
          description: '`labels` that a node must have to run the function.'
          type: object
        output_type: {description: 'For exec and wasm, the content type of the output.', type: string}
        permissions:
          description: '`permissions` lists what the function may do, such as "table/carts: [get, put]". If it is absent, the function may use its own app.'
          items: {type: string}
          type: array
        preload:
          description: Import a Python handler once in each instance, and fork a worker process for each concurrent call.
          type: boolean
        provisioned:
          description: '`provisioned` keeps instances warm on a schedule.'
          items: {$ref: '#/components/schemas/Provision'}
          type: array
        publish:
          description: '`publish` has patterns of the files that public routes may serve although they look private, such as "public/examples/**/*.sql". They start at the top of the package.'
          items: {type: string}
          type: array
        rate:
          description: 'Maximum calls per second: of events and asynchronous calls in the whole cluster, and of other calls on each node (at most 1000000).'
          type: number
        result_retention_ms:
          description: How long the status and the response of a finished asynchronous call or job are kept; by default 24h (at least 1s; at most 24h).
          minimum: 0
          type: integer
        runtime: {description: '`runtime` of the function.', type: string}
        scratch_bytes:
          description: Disk space for each instance's temporary files, which otherwise count as its memory (at least 16MiB; at most 1024GiB).
          minimum: 0
          type: integer
        secret_files:
          description: '`secrets` to provide as files in memory; the path is in NAME_FILE, or in VARIABLE for VARIABLE=NAME.'
          items: {type: string}
          type: array
        secrets:
          description: '`secrets` of the app to set as variables, each as NAME or VARIABLE=NAME.'
          items: {type: string}
          type: array
        single_version:
          description: '`single_version` means that only the live version may run, because its instances own data. Like the next four fields, it comes from the translator of another platform''s project.'
          type: boolean
        staged:
          description: '`staged` is like `keep_live`, but a new function does not appear until a release names the version.'
          type: boolean
        start_timeout_ms:
          description: Time that an instance gets to start, extended up to four times as long while it is busy; by default 10s, or 30s for http and lambda (at most 5m).
          minimum: 0
          type: integer
        state_bucket:
          description: '`state_bucket` is the bucket in which instances keep their data. Writing to it needs the deploy scope.'
          type: string
        stop_timeout_ms:
          description: Time that an instance gets to exit before it is killed; by default 10s (at most 5m).
          minimum: 0
          type: integer
        stream_output:
          description: For exec and wasm, send the output as the program writes it, with no limit on its size.
          type: boolean
        task_defaults:
          $ref: '#/components/schemas/TaskSettings'
          description: '`task_defaults` holds for the tasks whose code does not say otherwise.'
        tasks:
          additionalProperties: {$ref: '#/components/schemas/TaskSettings'}
          description: '`tasks` overrides what the code declares, by the task''s name.'
          type: object
        temporary_databases:
          description: '`temporary_databases` has patterns of the database files that an instance may write, although they are lost with each instance.'
          items: {type: string}
          type: array
        timeout_ms:
          description: Maximum run time of a call; by default 30s, or 5m for http, 15m for workerd and for covey map, and 1h for a job; only a job may exceed 15m (at most 24h).
          minimum: 0
          type: integer
      required: [artifacts]
      type: object
    Deployed:
      description: Deployed is the response to DeployRequest.
      properties:
        aliases: {items: {type: string}, type: array}
        app: {type: string}
        changes: {items: {$ref: '#/components/schemas/Change'}, type: array}
        created: {format: date-time, type: string}
        function: {type: string}
        proposal:
          description: '`proposal` holds settings that the start check recommends.'
          items: {$ref: '#/components/schemas/ProposedSetting'}
          type: array
        scan: {$ref: '#/components/schemas/Scan'}
        spec: {$ref: '#/components/schemas/FunctionSpec'}
        tasks:
          additionalProperties: {$ref: '#/components/schemas/TaskSettings'}
          description: '`tasks` has the version''s tasks by name, each with the settings that its code and `spec` give it.'
          type: object
        version: {minimum: 0, type: integer}
        warnings:
          description: '`warnings` explains, for example, why some nodes cannot run the version.'
          items: {type: string}
          type: array
      required: [app, function, version, created, spec]
      type: object
    Depth:
      description: Depth describes a queue during one minute. Each figure is the highest of its samples.
      properties:
        oldest_ms: {description: '`oldest_ms` is the age of the oldest of those.', type: number}
        start: {format: date-time, type: string}
        waiting:
          description: '`waiting` counts the messages that are waiting, and also the running ones.'
          minimum: 0
          type: integer
      required: [start, waiting, oldest_ms]
      type: object
    Digests:
      description: Digests is a list of blobs.
      properties: {digests: {items: {type: string}, type: array}}
      required: [digests]
      type: object
    Domain:
      description: Domain is a host name that belongs to an app.
      properties:
        app: {type: string}
        certificate:
          description: '`certificate` is "none", "pending", "acme" or "imported".'
          enum: [none, pending, acme, imported]
          type: string
        expires: {format: date-time, type: string}
        issuer: {type: string}
        name: {type: string}
        next_order:
          description: '`next_order` is the time of the next ACME renewal or retry.'
          format: date-time
          type: string
        problem: {description: '`problem` is set if the certificate needs attention.', type: string}
        routes: {items: {type: string}, type: array}
      required: [name, app, certificate]
      type: object
    DomainRequest:
      description: DomainRequest assigns a domain to an app.
      properties: {app: {type: string}}
      required: [app]
      type: object
    DrainRequest:
      description: DrainRequest is the body of a drain.
      properties: {"on": {type: boolean}}
      required: ["on"]
      type: object
    DuplicateSubmission:
      description: DuplicateSubmission is a call that an earlier one stands for.
      properties:
        id: {type: string}
        original: {description: '`original` is the `id` of the earlier call.', type: string}
      required: [id, original]
      type: object
    Endpoint:
      description: Endpoint is the API of one node.
      properties:
        url:
          description: '`url` has the node''s advertised address, which not every client may be able to reach.'
          type: string
      required: [url]
      type: object
    Execution:
      description: Execution is one run of a durable function.
      properties:
        app: {type: string}
        arn: {type: string}
        deadline:
          description: '`deadline` is when an open execution times out. It is missing while a pause postpones that.'
          format: date-time
          type: string
        ended: {description: '`ended` is missing while the execution is open.', format: date-time, type: string}
        failures:
          description: '`failures` counts the invocations of an open execution that have failed in a row.'
          minimum: 0
          type: integer
        function: {type: string}
        group:
          description: '`group` is that of the execution''s calls: the one that it was started with, or else its own.'
          type: string
        invocation:
          description: '`invocation` is the request ID of the invocation that is running, if any.'
          type: string
        name: {type: string}
        reason:
          description: '`reason` is the first line of the last error of one that has failed, or is failing. Only lists have it.'
          type: string
        started: {format: date-time, type: string}
        status: {enum: [running, pausing, paused, succeeded, failed, timed_out, stopped], type: string}
        version: {minimum: 0, type: integer}
      required: [app, function, version, name, arn, status, started]
      type: object
    ExecutionChange:
      description: ExecutionChange is a request to stop, pause or resume an execution.
      properties:
        pause_timeout: {description: '`pause_timeout` makes a pause postpone the execution''s deadline.', type: boolean}
        reason: {description: '`reason` is kept in the history.', type: string}
        version:
          description: '`version` is the number or alias on which to resume. By default an open execution keeps its version, and a failed one gets that which its call would get now.'
          type: string
      type: object
    ExecutionDetail:
      description: ExecutionDetail is an execution with a page of its timeline.
      properties:
        app: {type: string}
        arn: {type: string}
        deadline:
          description: '`deadline` is when an open execution times out. It is missing while a pause postpones that.'
          format: date-time
          type: string
        earlier:
          description: '`earlier` is the marker of the page with the preceding events, if there are any.'
          type: string
        ended: {description: '`ended` is missing while the execution is open.', format: date-time, type: string}
        error:
          description: '`error` has the type and the message, followed by the lines of the stack.'
          type: string
        failures:
          description: '`failures` counts the invocations of an open execution that have failed in a row.'
          minimum: 0
          type: integer
        function: {type: string}
        group:
          description: '`group` is that of the execution''s calls: the one that it was started with, or else its own.'
          type: string
        input: {type: string}
        invocation:
          description: '`invocation` is the request ID of the invocation that is running, if any.'
          type: string
        name: {type: string}
        reason:
          description: '`reason` is the first line of the last error of one that has failed, or is failing. Only lists have it.'
          type: string
        redacted:
          description: '`redacted` means that inputs, results and callback IDs are missing, because the token lacks the invoke scope.'
          type: boolean
        result: {type: string}
        started: {format: date-time, type: string}
        status: {enum: [running, pausing, paused, succeeded, failed, timed_out, stopped], type: string}
        timeline:
          description: '`timeline` is in the order of time, except that a context''s operations follow it directly.'
          items: {$ref: '#/components/schemas/TimelineEntry'}
          type: array
        truncated:
          description: '`truncated` means that one of the texts was cut, and ends in an ellipsis.'
          type: boolean
        version: {minimum: 0, type: integer}
        waiting:
          description: '`waiting` lists what an open execution waits for, up to 20 of each type.'
          items: {$ref: '#/components/schemas/TimelineEntry'}
          type: array
      required: [app, function, version, name, arn, status, started, timeline]
      type: object
    Executions:
      description: Executions is a page of executions, newest first.
      properties:
        callers:
          description: '`callers` names a few versions whose open executions may call the function. Only the first page of a function''s open executions has it.'
          type: string
        items: {items: {$ref: '#/components/schemas/Execution'}, type: array}
        next:
          description: '`next` is the marker of the next page, if there is one. Even an empty page may have one.'
          type: string
      required: [items]
      type: object
    ExportPage:
      description: ExportPage is a part of a typed table, of about 1 MiB.
      properties:
        items:
          description: '`items` holds the lines of DynamoDB''s JSON export format, such as {"Item":{"id":{"S":"a"}}}.'
          items: {}
          type: array
        next:
          description: '`next` is the parameter after for the next page. It is empty on the last page.'
          type: string
      required: [items]
      type: object
    FailedAttempt:
      description: FailedAttempt is one failed attempt of an asynchronous call or an event.
      properties:
        attempt:
          description: '`attempt` counts from 1, and begins again after a redrive.'
          minimum: 0
          type: integer
        error: {description: '`error` is the beginning of its first line.', type: string}
        node: {description: '`node` is the name of the node that delivered it.', type: string}
        start: {format: date-time, type: string}
        took_ms: {type: number}
        version: {minimum: 0, type: integer}
      required: [attempt, version, start, took_ms, node, error]
      type: object
    FailedInput:
      description: FailedInput is an input of a map that has no attempt left.
      properties:
        call:
          description: '`call` is the ID of its call in the logs. It is empty if the input has failed without a call.'
          type: string
        error: {description: '`error` is the beginning of its first line.', type: string}
        name: {description: '`name` is that of its file or object, or says which line it is.', type: string}
      required: [name, error]
      type: object
    Finding:
      description: Finding is the result of one of `covey doctor`'s checks.
      properties:
        check: {type: string}
        detail: {type: string}
        fix: {description: '`fix` says what to do. It is empty if the check passed.', type: string}
        node:
          description: '`node` is the name of the node that ran the check. It is empty for a check of the whole cluster.'
          type: string
        result: {enum: [ok, warning, failed], type: string}
      required: [node, check, result, detail]
      type: object
    FoundInvocation:
      description: FoundInvocation is the status of a call, with its response if that is small.
      properties:
        accepted: {format: date-time, type: string}
        after:
          description: '`after` is the group for whose end a delayed call waits. `next` is unknown then.'
          type: string
        app: {type: string}
        attempts: {minimum: 0, type: integer}
        bytes:
          description: '`http_status`, `content_type` and `bytes` describe the result, which is fetched separately.'
          type: integer
        cancelling:
          description: '`cancelling` means that the call has been cancelled, and ends as "cancelled" once its handler has stopped.'
          type: boolean
        content_type:
          description: '`http_status`, `content_type` and `bytes` describe the result, which is fetched separately.'
          type: string
        dropped:
          description: '`dropped` means that the function has run, but its response did not fit in the app''s storage. `bytes` is then its least size.'
          type: boolean
        error: {description: '`error` is the function''s own failure.'}
        exit_code:
          description: '`job` marks the call of a job. Once that has finished, `exit_code` is 0 if it succeeded, or else the code with which its process exited, if it did.'
          type: integer
        final:
          description: '`final` means that the call has failed, and should not be made again: its error was final, or it may run only once.'
          type: boolean
        finished: {format: date-time, type: string}
        function: {type: string}
        group:
          description: '`group`, `priority` and `order_key` are the call''s options. The priority "normal" is omitted.'
          type: string
        http_status:
          description: '`http_status`, `content_type` and `bytes` describe the result, which is fetched separately.'
          type: integer
        id: {type: string}
        input_sha256:
          description: '`input_sha256` is the digest of the payload that the result belongs to, in hex. Compare it if you reuse IDs or keys. Lists omit it.'
          type: string
        job:
          description: '`job` marks the call of a job. Once that has finished, `exit_code` is 0 if it succeeded, or else the code with which its process exited, if it did.'
          type: boolean
        lost_nodes:
          description: '`lost_nodes` is how often the call has lost its node and begun again elsewhere. That uses up no attempt.'
          minimum: 0
          type: integer
        name: {description: '`name` is the name that the function has given its response, if any.', type: string}
        next:
          description: '`next` is when the call''s delay ends, or the time of its next retry.'
          format: date-time
          type: string
        node:
          description: '`node` and `took_ms` are the node and duration of the current or last attempt.'
          type: string
        order_key:
          description: '`group`, `priority` and `order_key` are the call''s options. The priority "normal" is omitted.'
          type: string
        output:
          $ref: '#/components/schemas/ObjectRef'
          description: '`output` is the object that has the response, if the call has asked for that.'
        priority:
          description: '`group`, `priority` and `order_key` are the call''s options. The priority "normal" is omitted.'
          enum: [high, low]
          type: string
        progress:
          description: '`progress` is the value that the handler has reported last, in this attempt or an earlier one. Lists omit it.'
        reason:
          description: '`reason` says why the last attempt failed, or why its response was not kept.'
          type: string
        replaced_by:
          description: '`replaced_by` is the `id` of the call that has taken this one''s place. A running call then gets no further attempt.'
          type: string
        response:
          contentEncoding: base64
          description: '`response` is the response of a call that succeeded. If it is absent although it is not empty, fetch it separately.'
          type: string
        started_execution:
          description: '`started_execution` means that the function is durable, so the result only names the execution that the call has started.'
          type: boolean
        status: {enum: [waiting, running, succeeded, failed, cancelled], type: string}
        took_ms:
          description: '`node` and `took_ms` are the node and duration of the current or last attempt.'
          type: number
        version:
          description: '`version` is the version of the last attempt, or 0 before the first.'
          minimum: 0
          type: integer
        wait_reason:
          description: '`wait_reason` says why a waiting call is not due yet: its sender has delayed it, or its last attempt has failed.'
          enum: [delayed, retrying]
          type: string
      required: [id, app, function, status, attempts, accepted]
      type: object
    FoundInvocations:
      description: FoundInvocations is the response to an InvocationLookup.
      properties:
        answered:
          description: '`answered` is how many of the first IDs the response covers. If results are large, ask again for the rest.'
          type: integer
        backlog:
          $ref: '#/components/schemas/CallBacklog'
          description: '`backlog` is set if the lookup names a function.'
        found:
          description: '`found` omits the calls that were not found.'
          items: {$ref: '#/components/schemas/FoundInvocation'}
          type: array
      required: [found, answered]
      type: object
    Function:
      description: Function describes a function and its aliases.
      properties:
        aliases: {items: {$ref: '#/components/schemas/Alias'}, type: array}
        app: {type: string}
        current:
          $ref: '#/components/schemas/Version'
          description: '`current` is the version that unqualified calls run. Lists omit it.'
        data:
          description: '`data` is [FunctionSpec.`data`] of the live version.'
          items: {type: string}
          type: array
        latest:
          description: '`latest` is the newest version''s number, `versions` how many there are.'
          minimum: 0
          type: integer
        live: {minimum: 0, type: integer}
        name: {type: string}
        placements:
          description: '`placements` are the nodes that have instances. Lists omit them.'
          items: {$ref: '#/components/schemas/Placement'}
          type: array
        runtime:
          description: '`runtime` is that of the live version, or its managed runtime if it has one.'
          type: string
        shares:
          description: '`shares` divide the concurrency limit among nodes. Lists omit them.'
          items: {$ref: '#/components/schemas/Share'}
          type: array
        tasks: {description: '`tasks` names the tasks of the live versions.', items: {type: string}, type: array}
        updated: {format: date-time, type: string}
        versions: {type: integer}
        waits_for:
          description: '`waits_for` is set while no node that the current version selects is up, as in "a node with pool=rented". Lists omit it.'
          type: string
      required: [app, name, latest, live, versions, updated]
      type: object
    FunctionError:
      description: FunctionError is an error raised by a function, in Lambda's format.
      properties:
        errorMessage: {type: string}
        errorType: {type: string}
        stackTrace: {items: {type: string}, type: array}
      required: [errorType, errorMessage]
      type: object
    FunctionSpec:
      description: FunctionSpec defines a version. A zero field selects the default, and the default `runtime` is "go". Responses show the values of `env` as "(redacted)". `max_queued` applies across the cluster if `max_instances` is set, and otherwise per node. The `max_concurrency`, `rate` and `burst` of the "live" version apply to all versions.
      properties:
        affinity:
          description: 'Sticky routing: with cookie or header:NAME, a web app''s client stays on one instance; with key, calls with the same key go to the same node.'
          type: string
        artifacts:
          description: '`artifacts` holds the code, at most one artifact per platform.'
          items: {$ref: '#/components/schemas/Artifact'}
          type: array
        base:
          description: Language and version that the function runs on, such as python3.13 (default from the project's files).
          type: string
        burst:
          description: Number of calls that the rate limit admits at once (at most 1000000).
          minimum: 0
          type: integer
        command: {description: 'Program and arguments to run, for http, exec, wasm or plugin.', type: string}
        concurrency:
          description: Number of calls that one instance handles at a time; by default 1000 for Go, gRPC plugins and Workers modules, 4000 for http, 64 with preload, otherwise 1 (at most 10000).
          minimum: 0
          type: integer
        data:
          description: '`data` names what the version keeps, such as "D1 database main". A deploy asks before it leaves one behind.'
          items: {type: string}
          type: array
        description: {description: Free-form description., type: string}
        durable:
          description: Run every call as a durable execution, which can wait for days and survives the loss of its node.
          type: boolean
        durable_retention_ms:
          description: How long an execution and its name are kept after its end; by default 14d (at most 90d).
          minimum: 0
          type: integer
        durable_timeout_ms:
          description: Maximum duration of a whole execution; by default 366d (at most 366d).
          minimum: 0
          type: integer
        entrypoint:
          description: Program and arguments that replace an image's ENTRYPOINT and CMD; command adds further arguments.
          type: string
        env: {additionalProperties: {type: string}, description: Environment variables., type: object}
        handler:
          description: 'Function to call: module.function for python and lambda, file.export for nodejs; or tasks, or tasks:MODULE,MODULE, for the tasks that the code declares.'
          type: string
        health:
          description: Path that returns a status below 400 once a web server is ready, or none to ignore an image's HEALTHCHECK.
          type: string
        health_host:
          description: Host name that the health check asks for (default the function's first domain).
          type: string
        idempotent: {description: Allow a call to be retried when its outcome is unknown., type: boolean}
        idle_ttl_ms:
          description: How long an instance is kept after its last call; by default a few minutes, or a day if the function is slow to start; a node that needs the memory stops it sooner (at most 24h).
          minimum: 0
          type: integer
        init_run:
          description: For exec and wasm, run the program once before the first call, with COVEY_INIT_RUN=1 and no input.
          type: boolean
        job:
          description: Run every call in the background, in an instance of its own, for up to 24 hours.
          type: boolean
        keyed_handlers:
          description: '`keyed_handlers` lists the handlers that need a key, if the function checks keys itself.'
          items: {type: string}
          type: array
        keyless_handlers:
          description: '`keyless_handlers` lists its other handlers. A change asks before it moves one here.'
          items: {type: string}
          type: array
        labels: {additionalProperties: {type: string}, description: '`labels` for your own use.', type: object}
        max_concurrency:
          description: Maximum number of running calls across the cluster; by default unlimited (at most 1000000).
          minimum: 0
          type: integer
        max_instances:
          description: Maximum number of instances across the cluster; by default limited by memory (at most 100000).
          minimum: 0
          type: integer
        max_queued:
          description: Maximum number of calls waiting for an instance; 0 disables waiting (default 10000; at most 1000000).
          minimum: 0
          type: integer
        memory_bytes:
          description: Memory limit of each instance; by default three quarters of its node's, or 256MiB on a node that does not overcommit (at least 16MiB; at most 1024GiB).
          minimum: 0
          type: integer
        min_instances:
          description: Number of instances to keep warm across the cluster (at most 100000).
          minimum: 0
          type: integer
        min_sandbox:
          description: Minimum sandbox level of a node that runs the function (none, hidden, isolated, full; default none).
          enum: [none, hidden, isolated, full]
          type: string
        network:
          description: 'What the function may connect to: internet, none, or names, wildcards, addresses and CIDR ranges, each with an optional port (default internet, unless an admin set another).'
          items: {type: string}
          type: array
        node_selector:
          additionalProperties: {type: string}
          description: '`labels` that a node must have to run the function.'
          type: object
        output_type: {description: 'For exec and wasm, the content type of the output.', type: string}
        permissions:
          description: '`permissions` lists what the function may do, such as "table/carts: [get, put]". If it is absent, the function may use its own app.'
          items: {type: string}
          type: array
        preload:
          description: Import a Python handler once in each instance, and fork a worker process for each concurrent call.
          type: boolean
        provisioned:
          description: '`provisioned` keeps instances warm on a schedule.'
          items: {$ref: '#/components/schemas/Provision'}
          type: array
        publish:
          description: '`publish` has patterns of the files that public routes may serve although they look private, such as "public/examples/**/*.sql". They start at the top of the package.'
          items: {type: string}
          type: array
        rate:
          description: 'Maximum calls per second: of events and asynchronous calls in the whole cluster, and of other calls on each node (at most 1000000).'
          type: number
        result_retention_ms:
          description: How long the status and the response of a finished asynchronous call or job are kept; by default 24h (at least 1s; at most 24h).
          minimum: 0
          type: integer
        runtime: {description: '`runtime` of the function.', type: string}
        scratch_bytes:
          description: Disk space for each instance's temporary files, which otherwise count as its memory (at least 16MiB; at most 1024GiB).
          minimum: 0
          type: integer
        secret_files:
          description: '`secrets` to provide as files in memory; the path is in NAME_FILE, or in VARIABLE for VARIABLE=NAME.'
          items: {type: string}
          type: array
        secrets:
          description: '`secrets` of the app to set as variables, each as NAME or VARIABLE=NAME.'
          items: {type: string}
          type: array
        single_version:
          description: '`single_version` means that only the live version may run, because its instances own data. Like the next four fields, it comes from the translator of another platform''s project.'
          type: boolean
        start_timeout_ms:
          description: Time that an instance gets to start, extended up to four times as long while it is busy; by default 10s, or 30s for http and lambda (at most 5m).
          minimum: 0
          type: integer
        state_bucket:
          description: '`state_bucket` is the bucket in which instances keep their data. Writing to it needs the deploy scope.'
          type: string
        stop_timeout_ms:
          description: Time that an instance gets to exit before it is killed; by default 10s (at most 5m).
          minimum: 0
          type: integer
        stream_output:
          description: For exec and wasm, send the output as the program writes it, with no limit on its size.
          type: boolean
        task_defaults:
          $ref: '#/components/schemas/TaskSettings'
          description: '`task_defaults` holds for the tasks whose code does not say otherwise.'
        tasks:
          additionalProperties: {$ref: '#/components/schemas/TaskSettings'}
          description: '`tasks` overrides what the code declares, by the task''s name.'
          type: object
        temporary_databases:
          description: '`temporary_databases` has patterns of the database files that an instance may write, although they are lost with each instance.'
          items: {type: string}
          type: array
        timeout_ms:
          description: Maximum run time of a call; by default 30s, or 5m for http, 15m for workerd and for covey map, and 1h for a job; only a job may exceed 15m (at most 24h).
          minimum: 0
          type: integer
      required: [artifacts]
      type: object
    Grant:
      description: Grant lets the functions of the app `to` list some resources of `app`.
      properties: {app: {type: string}, permissions: {items: {type: string}, type: array}, to: {type: string}}
      required: [permissions]
      type: object
    Group:
      description: Group counts the asynchronous calls and the queues' messages that name one group of an app. The counts of those that have ended last until a day after the group's last one. An unknown group has only zeros.
      properties:
        cancelled:
          description: '`cancelled` includes those that were replaced or purged.'
          minimum: 0
          type: integer
        failed:
          description: '`failed` includes the dead letters. A redrive moves one back to `waiting`.'
          minimum: 0
          type: integer
        group: {type: string}
        map:
          $ref: '#/components/schemas/MapReport'
          description: '`map` is set if the group is a map''s. It also counts the inputs that have no call yet.'
        running: {minimum: 0, type: integer}
        succeeded: {minimum: 0, type: integer}
        total: {description: '`total` is the sum of the other five.', minimum: 0, type: integer}
        waiting:
          description: '`waiting` includes those that wait for a delay or a retry.'
          minimum: 0
          type: integer
      required: [group, waiting, running, succeeded, failed, cancelled, total]
      type: object
    GroupExecutions:
      description: GroupExecutions counts the executions of one function in a group.
      properties:
        failed: {description: '`failed` includes those that have timed out.', minimum: 0, type: integer}
        function: {type: string}
        more: {description: '`more` means that only about the first 5,000 have been counted.', type: boolean}
        open: {minimum: 0, type: integer}
        stopped: {minimum: 0, type: integer}
        succeeded: {minimum: 0, type: integer}
      required: [function, open, succeeded, failed, stopped]
      type: object
    GroupQuery:
      description: GroupQuery selects a page of an app's groups.
      properties:
        after: {description: '`after` is the Next of another page, and `before` its Previous.', type: string}
        before: {description: '`after` is the Next of another page, and `before` its Previous.', type: string}
        limit: {description: '`limit` is 100 by default, and at most 1,000.', type: integer}
        maps:
          description: '`maps` selects the groups of maps instead, the latest to report first. They have no further pages.'
          type: boolean
        name:
          description: '`name` selects one group instead. Only then does a map''s report have its failed inputs.'
          type: string
        prefix: {description: '`prefix` selects the groups whose names begin with it.', type: string}
      type: object
    GroupQueue:
      description: GroupQueue is the part of a group that one queue holds.
      properties:
        dead_letters: {minimum: 0, type: integer}
        holds:
          description: '`holds` says what its messages are. Those of executions are their invocations, and the calls that they make.'
          enum: [calls, messages, executions]
          type: string
        queue: {description: '`queue` is KIND/NAME.', type: string}
        unfinished: {minimum: 0, type: integer}
      required: [queue, holds, unfinished, dead_letters]
      type: object
    GroupStatus:
      description: GroupStatus describes a Raft group as its leader sees it. Without a leader, only `name` and `behind` are set.
      properties:
        behind:
          description: '`behind` lists the members that respond, but are far behind the leader.'
          items: {$ref: '#/components/schemas/Lag'}
          type: array
        healthy:
          description: '`healthy` counts the voters that respond, apply new entries, and are not in `no_room`.'
          type: integer
        leader: {type: string}
        name: {description: '`name` is "control" or "events".', enum: [control, events], type: string}
        no_room:
          description: '`no_room` has the IDs of the voters that lack disk space while a majority has it.'
          items: {type: string}
          type: array
        store: {$ref: '#/components/schemas/StoreStatus', description: '`store` is set for the events group.'}
        voters: {type: integer}
      required: [name, voters, healthy]
      type: object
    Groups:
      description: Groups is a page of groups, in the order of their names.
      properties:
        items: {items: {$ref: '#/components/schemas/SurveyedGroup'}, type: array}
        next: {description: '`previous` and `next` lead to the adjacent pages, if there are any.', type: string}
        previous: {description: '`previous` and `next` lead to the adjacent pages, if there are any.', type: string}
      required: [items]
      type: object
    History:
      description: History reports the calls of all nodes.
      properties:
        groups:
          description: '`groups` has the failed and the slow calls, the most frequent first.'
          items: {$ref: '#/components/schemas/CallGroup'}
          type: array
        loads:
          description: '`loads` has the instances of the selected functions on each node. It is set only with both a step and total. It is ordered by time and node, and omits the steps in which a node had nothing to report.'
          items: {$ref: '#/components/schemas/HistoryLoad'}
          type: array
        missing:
          description: '`missing` names the nodes that did not respond. The calls that entered there are not counted.'
          items: {type: string}
          type: array
        rows:
          description: '`rows` is ordered by time, and omits steps without calls.'
          items: {$ref: '#/components/schemas/HistoryRow'}
          type: array
        truncated:
          description: '`truncated` means that there were more than 5,000 rows, so some are missing or incomplete.'
          type: boolean
      required: [rows, groups]
      type: object
    HistoryLoad:
      description: HistoryLoad is the most that a node has had in one step. Nodes look every five seconds.
      properties:
        cpu_percent:
          description: '`cpu_percent` is the use of all the machine''s CPUs, in the step''s busiest minute. It is set only in a report on all apps.'
          type: number
        instances: {type: integer}
        memory_bytes: {type: integer}
        node: {description: '`node` is its name.', type: string}
        start: {format: date-time, type: string}
      required: [node, start, instances, memory_bytes]
      type: object
    HistoryRow:
      description: HistoryRow is a version's traffic in one step. Percentiles are estimates.
      properties:
        app: {type: string}
        calls: {minimum: 0, type: integer}
        cold: {minimum: 0, type: integer}
        errors: {minimum: 0, type: integer}
        function: {type: string}
        p50_ms: {type: number}
        p99_ms: {type: number}
        start: {format: date-time, type: string}
        version: {minimum: 0, type: integer}
      required: [app, function, version, start, calls, errors, cold, p50_ms, p99_ms]
      type: object
    Image:
      description: Image is a container image for one platform.
      properties:
        layers:
          description: '`layers` has at most 127 layers, the lowest first. Each is a tar archive: plain, gzip or zstd.'
          items: {$ref: '#/components/schemas/Blob'}
          type: array
        reference: {description: '`reference` says where it came from, as NAME:TAG@DIGEST.', type: string}
      required: [reference, layers]
      type: object
    ImportCheck:
      description: ImportCheck says what an import would do.
      properties:
        empty: {description: '`empty` means that the table has no items yet.', type: boolean}
        transactions:
          description: '`transactions` is how many the items need. A failure leaves the items of some of them written.'
          type: integer
      required: [transactions, empty]
      type: object
    Imported:
      description: Imported is the response to an import.
      properties:
        items:
          description: '`items` counts the lines that hold an item, even one that the table had already.'
          minimum: 0
          type: integer
      required: [items]
      type: object
    IndexStatus:
      description: IndexStatus is an index of a typed table.
      properties:
        definition:
          description: '`definition` is for people to read, as in "[phase, placed:number] with only [total]".'
          type: string
        name: {type: string}
        state:
          description: '`state` must be ready before queries can use the index.'
          enum: [ready, building]
          type: string
      required: [name, definition, state]
      type: object
    InspectRequest:
      description: InspectRequest describes a version that is only loaded, and not created.
      properties:
        affinity:
          description: 'Sticky routing: with cookie or header:NAME, a web app''s client stays on one instance; with key, calls with the same key go to the same node.'
          type: string
        artifacts:
          description: '`artifacts` holds the code, at most one artifact per platform.'
          items: {$ref: '#/components/schemas/Artifact'}
          type: array
        base:
          description: Language and version that the function runs on, such as python3.13 (default from the project's files).
          type: string
        burst:
          description: Number of calls that the rate limit admits at once (at most 1000000).
          minimum: 0
          type: integer
        command: {description: 'Program and arguments to run, for http, exec, wasm or plugin.', type: string}
        concurrency:
          description: Number of calls that one instance handles at a time; by default 1000 for Go, gRPC plugins and Workers modules, 4000 for http, 64 with preload, otherwise 1 (at most 10000).
          minimum: 0
          type: integer
        data:
          description: '`data` names what the version keeps, such as "D1 database main". A deploy asks before it leaves one behind.'
          items: {type: string}
          type: array
        description: {description: Free-form description., type: string}
        durable:
          description: Run every call as a durable execution, which can wait for days and survives the loss of its node.
          type: boolean
        durable_retention_ms:
          description: How long an execution and its name are kept after its end; by default 14d (at most 90d).
          minimum: 0
          type: integer
        durable_timeout_ms:
          description: Maximum duration of a whole execution; by default 366d (at most 366d).
          minimum: 0
          type: integer
        entrypoint:
          description: Program and arguments that replace an image's ENTRYPOINT and CMD; command adds further arguments.
          type: string
        env: {additionalProperties: {type: string}, description: Environment variables., type: object}
        fail_on: {description: '`fail_on` is as in DeployRequest.', type: string}
        handler:
          description: 'Function to call: module.function for python and lambda, file.export for nodejs; or tasks, or tasks:MODULE,MODULE, for the tasks that the code declares.'
          type: string
        health:
          description: Path that returns a status below 400 once a web server is ready, or none to ignore an image's HEALTHCHECK.
          type: string
        health_host:
          description: Host name that the health check asks for (default the function's first domain).
          type: string
        idempotent: {description: Allow a call to be retried when its outcome is unknown., type: boolean}
        idle_ttl_ms:
          description: How long an instance is kept after its last call; by default a few minutes, or a day if the function is slow to start; a node that needs the memory stops it sooner (at most 24h).
          minimum: 0
          type: integer
        init_run:
          description: For exec and wasm, run the program once before the first call, with COVEY_INIT_RUN=1 and no input.
          type: boolean
        job:
          description: Run every call in the background, in an instance of its own, for up to 24 hours.
          type: boolean
        keyed_handlers:
          description: '`keyed_handlers` lists the handlers that need a key, if the function checks keys itself.'
          items: {type: string}
          type: array
        keyless_handlers:
          description: '`keyless_handlers` lists its other handlers. A change asks before it moves one here.'
          items: {type: string}
          type: array
        labels: {additionalProperties: {type: string}, description: '`labels` for your own use.', type: object}
        max_concurrency:
          description: Maximum number of running calls across the cluster; by default unlimited (at most 1000000).
          minimum: 0
          type: integer
        max_instances:
          description: Maximum number of instances across the cluster; by default limited by memory (at most 100000).
          minimum: 0
          type: integer
        max_queued:
          description: Maximum number of calls waiting for an instance; 0 disables waiting (default 10000; at most 1000000).
          minimum: 0
          type: integer
        memory_bytes:
          description: Memory limit of each instance; by default three quarters of its node's, or 256MiB on a node that does not overcommit (at least 16MiB; at most 1024GiB).
          minimum: 0
          type: integer
        min_instances:
          description: Number of instances to keep warm across the cluster (at most 100000).
          minimum: 0
          type: integer
        min_sandbox:
          description: Minimum sandbox level of a node that runs the function (none, hidden, isolated, full; default none).
          enum: [none, hidden, isolated, full]
          type: string
        network:
          description: 'What the function may connect to: internet, none, or names, wildcards, addresses and CIDR ranges, each with an optional port (default internet, unless an admin set another).'
          items: {type: string}
          type: array
        node_selector:
          additionalProperties: {type: string}
          description: '`labels` that a node must have to run the function.'
          type: object
        output_type: {description: 'For exec and wasm, the content type of the output.', type: string}
        permissions:
          description: '`permissions` lists what the function may do, such as "table/carts: [get, put]". If it is absent, the function may use its own app.'
          items: {type: string}
          type: array
        preload:
          description: Import a Python handler once in each instance, and fork a worker process for each concurrent call.
          type: boolean
        provisioned:
          description: '`provisioned` keeps instances warm on a schedule.'
          items: {$ref: '#/components/schemas/Provision'}
          type: array
        publish:
          description: '`publish` has patterns of the files that public routes may serve although they look private, such as "public/examples/**/*.sql". They start at the top of the package.'
          items: {type: string}
          type: array
        rate:
          description: 'Maximum calls per second: of events and asynchronous calls in the whole cluster, and of other calls on each node (at most 1000000).'
          type: number
        result_retention_ms:
          description: How long the status and the response of a finished asynchronous call or job are kept; by default 24h (at least 1s; at most 24h).
          minimum: 0
          type: integer
        runtime: {description: '`runtime` of the function.', type: string}
        scratch_bytes:
          description: Disk space for each instance's temporary files, which otherwise count as its memory (at least 16MiB; at most 1024GiB).
          minimum: 0
          type: integer
        secret_files:
          description: '`secrets` to provide as files in memory; the path is in NAME_FILE, or in VARIABLE for VARIABLE=NAME.'
          items: {type: string}
          type: array
        secrets:
          description: '`secrets` of the app to set as variables, each as NAME or VARIABLE=NAME.'
          items: {type: string}
          type: array
        single_version:
          description: '`single_version` means that only the live version may run, because its instances own data. Like the next four fields, it comes from the translator of another platform''s project.'
          type: boolean
        start_timeout_ms:
          description: Time that an instance gets to start, extended up to four times as long while it is busy; by default 10s, or 30s for http and lambda (at most 5m).
          minimum: 0
          type: integer
        state_bucket:
          description: '`state_bucket` is the bucket in which instances keep their data. Writing to it needs the deploy scope.'
          type: string
        stop_timeout_ms:
          description: Time that an instance gets to exit before it is killed; by default 10s (at most 5m).
          minimum: 0
          type: integer
        stream_output:
          description: For exec and wasm, send the output as the program writes it, with no limit on its size.
          type: boolean
        task_defaults:
          $ref: '#/components/schemas/TaskSettings'
          description: '`task_defaults` holds for the tasks whose code does not say otherwise.'
        tasks:
          additionalProperties: {$ref: '#/components/schemas/TaskSettings'}
          description: '`tasks` overrides what the code declares, by the task''s name.'
          type: object
        temporary_databases:
          description: '`temporary_databases` has patterns of the database files that an instance may write, although they are lost with each instance.'
          items: {type: string}
          type: array
        timeout_ms:
          description: Maximum run time of a call; by default 30s, or 5m for http, 15m for workerd and for covey map, and 1h for a job; only a job may exceed 15m (at most 24h).
          minimum: 0
          type: integer
      required: [artifacts]
      type: object
    Inspection:
      description: Inspection is the response to InspectRequest.
      properties:
        description:
          description: '`description` is what the runtime has found in the code. Its form is up to the runtime, and may change with each release.'
      required: [description]
      type: object
    InstallRequest:
      description: InstallRequest is the body of a PUT on a runtime.
      properties:
        artifacts:
          description: '`artifacts` has an image for each platform.'
          items: {$ref: '#/components/schemas/Artifact'}
          type: array
        no_check:
          description: '`no_check` does not start the runtime''s functions first. The interpreter must still run.'
          type: boolean
      required: [artifacts]
      type: object
    Invocation:
      description: Invocation is the status of an asynchronous call. It is retained for the function's result retention after the call finishes, by default a day.
      properties:
        accepted: {format: date-time, type: string}
        after:
          description: '`after` is the group for whose end a delayed call waits. `next` is unknown then.'
          type: string
        app: {type: string}
        attempts: {minimum: 0, type: integer}
        bytes:
          description: '`http_status`, `content_type` and `bytes` describe the result, which is fetched separately.'
          type: integer
        cancelling:
          description: '`cancelling` means that the call has been cancelled, and ends as "cancelled" once its handler has stopped.'
          type: boolean
        content_type:
          description: '`http_status`, `content_type` and `bytes` describe the result, which is fetched separately.'
          type: string
        dropped:
          description: '`dropped` means that the function has run, but its response did not fit in the app''s storage. `bytes` is then its least size.'
          type: boolean
        error: {description: '`error` is the function''s own failure.'}
        exit_code:
          description: '`job` marks the call of a job. Once that has finished, `exit_code` is 0 if it succeeded, or else the code with which its process exited, if it did.'
          type: integer
        final:
          description: '`final` means that the call has failed, and should not be made again: its error was final, or it may run only once.'
          type: boolean
        finished: {format: date-time, type: string}
        function: {type: string}
        group:
          description: '`group`, `priority` and `order_key` are the call''s options. The priority "normal" is omitted.'
          type: string
        http_status:
          description: '`http_status`, `content_type` and `bytes` describe the result, which is fetched separately.'
          type: integer
        id: {type: string}
        input_sha256:
          description: '`input_sha256` is the digest of the payload that the result belongs to, in hex. Compare it if you reuse IDs or keys. Lists omit it.'
          type: string
        job:
          description: '`job` marks the call of a job. Once that has finished, `exit_code` is 0 if it succeeded, or else the code with which its process exited, if it did.'
          type: boolean
        lost_nodes:
          description: '`lost_nodes` is how often the call has lost its node and begun again elsewhere. That uses up no attempt.'
          minimum: 0
          type: integer
        name: {description: '`name` is the name that the function has given its response, if any.', type: string}
        next:
          description: '`next` is when the call''s delay ends, or the time of its next retry.'
          format: date-time
          type: string
        node:
          description: '`node` and `took_ms` are the node and duration of the current or last attempt.'
          type: string
        order_key:
          description: '`group`, `priority` and `order_key` are the call''s options. The priority "normal" is omitted.'
          type: string
        output:
          $ref: '#/components/schemas/ObjectRef'
          description: '`output` is the object that has the response, if the call has asked for that.'
        priority:
          description: '`group`, `priority` and `order_key` are the call''s options. The priority "normal" is omitted.'
          enum: [high, low]
          type: string
        progress:
          description: '`progress` is the value that the handler has reported last, in this attempt or an earlier one. Lists omit it.'
        reason:
          description: '`reason` says why the last attempt failed, or why its response was not kept.'
          type: string
        replaced_by:
          description: '`replaced_by` is the `id` of the call that has taken this one''s place. A running call then gets no further attempt.'
          type: string
        response:
          contentEncoding: base64
          description: '`response` is that of a call that has succeeded, if the request has asked for it and it is small.'
          type: string
        started_execution:
          description: '`started_execution` means that the function is durable, so the result only names the execution that the call has started.'
          type: boolean
        status: {enum: [waiting, running, succeeded, failed, cancelled], type: string}
        took_ms:
          description: '`node` and `took_ms` are the node and duration of the current or last attempt.'
          type: number
        version:
          description: '`version` is the version of the last attempt, or 0 before the first.'
          minimum: 0
          type: integer
        wait_reason:
          description: '`wait_reason` says why a waiting call is not due yet: its sender has delayed it, or its last attempt has failed.'
          enum: [delayed, retrying]
          type: string
      required: [id, app, function, status, attempts, accepted]
      type: object
    InvocationLookup:
      description: InvocationLookup asks for several asynchronous calls at once.
      properties:
        function:
          description: '`function` asks for that function''s CallBacklog too. `ids` may then be empty.'
          type: string
        ids:
          description: '`ids` names 1 to 256 calls. Those that a trigger has started are not supported.'
          items: {type: string}
          type: array
        run:
          description: '`upcoming` is how many more calls of `function` the caller is about to make. They count as waiting work in the metrics for some seconds, or until the next lookup with the same `run`.'
          type: string
        unfinished:
          description: '`unfinished` also finds the calls that have no result, which takes longer. Those are waiting or running, or they failed because every attempt lost its node.'
          type: boolean
        upcoming:
          description: '`upcoming` is how many more calls of `function` the caller is about to make. They count as waiting work in the metrics for some seconds, or until the next lookup with the same `run`.'
          type: integer
      required: [ids]
      type: object
    InvocationRelease:
      description: InvocationRelease names finished calls whose outcomes the caller has saved. Their results and dead letters are deleted. Unknown and unfinished calls are ignored.
      properties: {ids: {description: '`ids` names 1 to 256 calls.', items: {type: string}, type: array}}
      required: [ids]
      type: object
    Invocations:
      description: Invocations is a list of calls.
      properties:
        items: {items: {$ref: '#/components/schemas/Invocation'}, type: array}
        more: {description: '`more` is set if the list was truncated.', type: boolean}
        next: {description: '`next` is the marker of the next page.', type: string}
      required: [items]
      type: object
    Item:
      description: Item is an item of a table.
      properties:
        bytes:
          contentEncoding: base64
          description: The value is in `text` if it is UTF-8, else in `bytes`.
          type: string
        expires: {format: date-time, type: string}
        key:
          description: '`key` is a JSON object if the table is typed. `text` then holds all attributes as plain JSON.'
          type: string
        modified: {format: date-time, type: string}
        revision:
          description: '`revision` grows with each write of any item. It and the times are absent if the table is typed.'
          minimum: 0
          type: integer
        text: {description: 'The value is in `text` if it is UTF-8, else in `bytes`.', type: string}
      required: [key]
      type: object
    Items:
      description: Items is a page of a table.
      properties:
        items: {items: {$ref: '#/components/schemas/Item'}, type: array}
        more: {description: '`more` is set if there is another page.', type: boolean}
        next:
          description: '`next` is the parameter after for the next page of a typed table. Even an empty page may have one.'
          type: string
        typed:
          description: '`typed` is set if the table is typed. The last page may then be empty.'
          type: boolean
      required: [items]
      type: object
    JoinToken:
      description: JoinToken is the response to JoinTokenRequest.
      properties: {token: {type: string}}
      required: [token]
      type: object
    JoinTokenRequest:
      description: JoinTokenRequest asks for a token that lets machines join the cluster.
      properties:
        ephemeral:
          description: '`ephemeral` admits nodes that only compute. They hold no data, and leave the cluster when they stop.'
          type: boolean
        ttl_ms:
          description: '`ttl_ms` is its lifetime; default one hour, or a day if it is ephemeral.'
          type: integer
        uses:
          description: '`uses` is how many nodes may join with it; default one. For an ephemeral token, it is how many may be members at a time; default any number.'
          type: integer
      type: object
    Lag:
      description: Lag describes a member of a Raft group that is catching up.
      properties:
        copy_bytes:
          description: '`copy_bytes` is set while it gets a full copy, of which the leader has sent `sent_bytes`.'
          type: integer
        entries: {description: '`entries` counts the log entries that it lacks.', minimum: 0, type: integer}
        error: {description: '`error` says why its last copy failed.', type: string}
        node: {description: '`node` is its ID.', type: string}
        sent_bytes:
          description: '`copy_bytes` is set while it gets a full copy, of which the leader has sent `sent_bytes`.'
          type: integer
        stalled:
          description: '`stalled` means that it has not gained on the leader for 15 seconds.'
          type: boolean
      required: [node, entries]
      type: object
    Limits:
      description: Limits caps an app's resource use. A zero field sets no limit, except that `max_storage_bytes` has a default. Budgets apply to calendar months in UTC.
      properties:
        advisories: {$ref: '#/components/schemas/AdvisoryPolicy'}
        budget_calls: {description: Monthly budget of calls; Covey warns at 80% and 100%., minimum: 0, type: integer}
        budget_gb_seconds:
          description: Monthly budget of GB-seconds; Covey warns at 80% and 100%.
          minimum: 0
          type: integer
        budget_stop: {description: Refuse calls once a monthly budget is used up., type: boolean}
        burst: {description: Number of calls that the rate limit admits at once., minimum: 0, type: integer}
        max_concurrency:
          description: Maximum number of calls that each node accepts at a time.
          minimum: 0
          type: integer
        max_executions:
          description: Maximum number of open durable executions (default 1000000).
          minimum: 0
          type: integer
        max_functions: {description: Maximum number of functions., minimum: 0, type: integer}
        max_history_bytes:
          description: Largest history of one durable execution, with its inputs and results (default 100MiB).
          minimum: 0
          type: integer
        max_memory_bytes: {description: Largest memory limit that a function may have., minimum: 0, type: integer}
        max_payload_bytes: {description: Largest request body of a call., minimum: 0, type: integer}
        max_state_bytes:
          description: Quota for the definitions of functions, triggers, releases and other resources (default 32MiB).
          minimum: 0
          type: integer
        max_storage_bytes:
          description: Storage quota for code, objects, queues, results, streams and tables.
          minimum: 0
          type: integer
        max_timeout_ms: {description: Longest timeout that a function may request., minimum: 0, type: integer}
        network: {$ref: '#/components/schemas/NetworkRules'}
        rate: {description: Maximum calls per second that each node accepts., minimum: 0, type: integer}
        require_permissions: {description: Deny all access to functions that list no permissions., type: boolean}
      type: object
    Load:
      description: Load is how busy one version is on one node.
      properties:
        app: {type: string}
        cpu:
          description: '`cpu` is how many CPUs the instances have used, and `cpu_waiting` how many of their threads have waited for one. Both are averages over about five seconds.'
          type: number
        cpu_waiting:
          description: '`cpu` is how many CPUs the instances have used, and `cpu_waiting` how many of their threads have waited for one. Both are averages over about five seconds.'
          type: number
        function: {type: string}
        in_flight: {type: integer}
        instances: {type: integer}
        kept:
          description: '`kept` counts the idle instances that only spare later calls their start. They cost their app nothing, and their memory is free for others. `warmth` says why they exist.'
          type: integer
        memory_bytes:
          description: '`memory_bytes` is the sum of the most that each instance has used.'
          minimum: 0
          type: integer
        preparing:
          description: '`preparing` is set while the node fetches, unpacks or compiles the code. It names the step and its progress.'
          type: string
        problem: {description: '`problem` says why instances do not start, such as a crash loop.', type: string}
        queued: {type: integer}
        scaling:
          description: '`scaling_reason` is why instances start, or what holds the next one back, such as no_cpu. `scaling` says it in words.'
          type: string
        scaling_reason:
          description: '`scaling_reason` is why instances start, or what holds the next one back, such as no_cpu. `scaling` says it in words.'
          type: string
        starting: {type: integer}
        version: {minimum: 0, type: integer}
        warmth:
          description: '`kept` counts the idle instances that only spare later calls their start. They cost their app nothing, and their memory is free for others. `warmth` says why they exist.'
          type: string
      required: [app, function, version, instances, starting, in_flight, queued, memory_bytes, cpu, cpu_waiting]
      type: object
    LogLine:
      description: LogLine is one line that a function wrote.
      properties:
        app: {type: string}
        function: {type: string}
        instance: {type: string}
        level: {type: string}
        node: {type: string}
        request_id: {type: string}
        stream: {description: '`stream` is "stdout", "stderr" or "platform".', type: string}
        task: {description: '`task` is the one that the call has run, if its function has tasks.', type: string}
        text: {type: string}
        time: {format: date-time, type: string}
        version: {minimum: 0, type: integer}
      required: [time, app, function, version, stream, text]
      type: object
    LostData:
      description: LostData names something whose content no reachable node has.
      properties:
        app: {type: string}
        digest: {type: string}
        in: {description: '`in` is the bucket, queue, stream or function, as KIND/NAME.', type: string}
        kind:
          enum: [object, upload, message, dead letter, record, result, code, package list, advisories, AWS SDK]
          type: string
        name:
          description: '`name` is the object''s key, the ID of the message or call, or "version N".'
          type: string
        remedy: {description: '`remedy` is set if discarding cannot remove it.', type: string}
      required: [kind, digest]
      type: object
    LostReport:
      description: LostReport lists data that no reachable node has.
      properties:
        discarded:
          description: '`discarded` counts what a discard has removed. `items` then lists what it has kept.'
          type: integer
        items: {items: {$ref: '#/components/schemas/LostData'}, type: array}
        more: {description: '`more` means that the list is cut short.', type: boolean}
        unreachable:
          description: '`unreachable` names the nodes that may still have the data. If there are any, it is unavailable rather than lost.'
          items: {type: string}
          type: array
      required: [items]
      type: object
    MapCause:
      description: MapCause counts the failed inputs whose errors begin with the same line, apart from the words with digits.
      properties:
        cause: {type: string}
        count: {type: integer}
        inputs:
          description: '`inputs` has the first of them, up to 50.'
          items: {$ref: '#/components/schemas/FailedInput'}
          type: array
      required: [cause, count, inputs]
      type: object
    MapFailures:
      description: MapFailures groups a map's failed inputs by cause. Its JSON has at most 64 KiB.
      properties:
        causes:
          description: '`causes` has the first 20 that the run has met, in that order.'
          items: {$ref: '#/components/schemas/MapCause'}
          type: array
      required: [causes]
      type: object
    MapReport:
      description: 'MapReport is what a map knows of its run. It counts inputs, while the counts of the map''s group count calls: an input may share a call, need several, or fail without one.'
      properties:
        failed: {type: integer}
        failures:
          $ref: '#/components/schemas/MapFailures'
          description: '`failures` names the failed inputs. A list of several groups leaves it out.'
        function: {type: string}
        last_failure: {description: '`last_failure` names the input that has failed last, and its error.', type: string}
        status:
          description: '`status` is "running" until the map has an outcome for each input, or has been stopped.'
          enum: [running, finished, stopped]
          type: string
        succeeded: {type: integer}
        total:
          description: '`total` is the number of inputs, or 0 while the map does not know it.'
          type: integer
        updated:
          description: '`updated` is when the cluster got the report. A running map reports at least once a minute.'
          format: date-time
          type: string
      required: [function, status, total, succeeded, failed]
      type: object
    Moved:
      description: Moved is the number of messages purged, redriven or made due.
      properties: {moved: {minimum: 0, type: integer}}
      required: [moved]
      type: object
    NetworkRules:
      description: NetworkRules govern the network lists of an app's functions, or of all functions. An empty list is not set, and a list has at most 64 items.
      properties:
        default:
          description: '`default` is the list of functions that have none. An app''s overrides the cluster''s.'
          items: {type: string}
          type: array
        max:
          description: '`max` is a ceiling: a destination must also be on this list.'
          items: {type: string}
          type: array
        private:
          description: '`private` lists the private destinations that are approved for functions and connections.'
          items: {type: string}
          type: array
      type: object
    NewToken:
      description: NewToken is the response to TokenRequest, and the only place where `secret` appears. For an access key, ID is the AWS access key ID.
      properties:
        app: {type: string}
        created: {format: date-time, type: string}
        description: {type: string}
        ephemeral: {description: '`ephemeral` marks a join token for ephemeral nodes.', type: boolean}
        expires: {description: '`expires` is zero if the token never expires.', format: date-time, type: string}
        id: {type: string}
        kind: {type: string}
        last_used:
          description: '`last_used` is accurate to five minutes, and zero if the token was never used.'
          format: date-time
          type: string
        scopes: {items: {type: string}, type: array}
        secret: {type: string}
        used:
          description: '`uses` is how many nodes may join with a join token, `used` how many did.'
          type: integer
        uses:
          description: '`uses` is how many nodes may join with a join token, `used` how many did.'
          type: integer
      required: [id, kind, created, secret]
      type: object
    NodeRestart:
      description: NodeRestart is the outcome of a function's restart on one node.
      properties:
        error: {description: '`error` says why the node''s other instances were kept, if any were.', type: string}
        node: {description: '`node` is the node''s name.', type: string}
        replaced: {description: '`replaced` counts the instances whose successors are ready.', type: integer}
      required: [node, replaced]
      type: object
    NodeStatus:
      description: NodeStatus describes one node.
      properties:
        alive: {description: '`alive` comes from gossip and is only advisory.', type: boolean}
        api: {description: '`api`, `peer` and `gossip` are the advertised addresses.', type: string}
        arch: {type: string}
        build: {description: '`build` is the version of its binary.', type: string}
        cpus: {type: integer}
        draining: {type: boolean}
        error:
          description: '`functions` is the load by version. If the node did not respond, `error` says why and the fields that it reports itself are zero.'
          type: string
        functions:
          description: '`functions` is the load by version. If the node did not respond, `error` says why and the fields that it reports itself are zero.'
          items: {$ref: '#/components/schemas/Load'}
          type: array
        gossip: {description: '`api`, `peer` and `gossip` are the advertised addresses.', type: string}
        id: {type: string}
        in_flight: {type: integer}
        index:
          description: '`index` is the last control log index that the node has applied.'
          minimum: 0
          type: integer
        instances: {type: integer}
        joined: {format: date-time, type: string}
        labels:
          additionalProperties: {type: string}
          description: '`labels` are set by the operator and matched by node selectors.'
          type: object
        leader: {type: boolean}
        leaving: {description: '`leaving` means that the node''s deletion has begun.', type: boolean}
        memory_bytes: {type: integer}
        memory_expected_bytes:
          description: '`memory_expected_bytes` is the sum of the estimates by which the node admitted its instances.'
          type: integer
        memory_limit_bytes: {type: integer}
        memory_used_bytes: {type: integer}
        name: {type: string}
        network:
          description: '`network` is "enforced", or "unrestricted" or "unavailable" if the node cannot enforce network rules.'
          enum: [enforced, unrestricted, unavailable]
          type: string
        never_vote: {description: '`never_vote` means that the node is barred from voting.', type: boolean}
        os: {type: string}
        peer: {description: '`api`, `peer` and `gossip` are the advertised addresses.', type: string}
        queued: {type: integer}
        role: {description: '`role` is "voter", "standby", "observer" or "ephemeral".', type: string}
        runtimes: {items: {type: string}, type: array}
        sandbox:
          description: '`sandbox` is the node''s sandbox level. `warnings` lists missing capabilities.'
          type: string
        warnings:
          description: '`sandbox` is the node''s sandbox level. `warnings` lists missing capabilities.'
          items: {type: string}
          type: array
      required:
        - id
        - name
        - role
        - leader
        - alive
        - draining
        - api
        - peer
        - gossip
        - os
        - arch
        - cpus
        - sandbox
        - memory_bytes
        - memory_limit_bytes
        - memory_used_bytes
        - memory_expected_bytes
        - instances
        - in_flight
        - queued
        - index
        - build
        - joined
      type: object
    NodeUpdate:
      description: NodeUpdate changes what only an admin may decide about a node. Omitted fields stay as they are.
      properties:
        never_vote:
          description: '`never_vote` bars the node from voting, so that it does not get the cluster''s keys.'
          type: boolean
        remove_labels: {items: {type: string}, type: array}
        set_labels: {additionalProperties: {type: string}, type: object}
      type: object
    ObjectRef:
      description: ObjectRef names an object in a bucket of the function's app.
      properties:
        bucket: {type: string}
        etag:
          description: '`etag`, if an input has one, fails the call unless the object still has it.'
          type: string
        key: {type: string}
      required: [bucket, key]
      type: object
    Placement:
      description: Placement is a function's current load on one node.
      properties:
        app: {type: string}
        cpu:
          description: '`cpu` is how many CPUs the instances have used, and `cpu_waiting` how many of their threads have waited for one. Both are averages over about five seconds.'
          type: number
        cpu_waiting:
          description: '`cpu` is how many CPUs the instances have used, and `cpu_waiting` how many of their threads have waited for one. Both are averages over about five seconds.'
          type: number
        function: {type: string}
        in_flight: {type: integer}
        instances: {type: integer}
        kept:
          description: '`kept` counts the idle instances that only spare later calls their start. They cost their app nothing, and their memory is free for others. `warmth` says why they exist.'
          type: integer
        memory_bytes:
          description: '`memory_bytes` is the sum of the most that each instance has used.'
          minimum: 0
          type: integer
        name: {type: string}
        node: {type: string}
        preparing:
          description: '`preparing` is set while the node fetches, unpacks or compiles the code. It names the step and its progress.'
          type: string
        problem: {description: '`problem` says why instances do not start, such as a crash loop.', type: string}
        queued: {type: integer}
        sandbox: {type: string}
        scaling:
          description: '`scaling_reason` is why instances start, or what holds the next one back, such as no_cpu. `scaling` says it in words.'
          type: string
        scaling_reason:
          description: '`scaling_reason` is why instances start, or what holds the next one back, such as no_cpu. `scaling` says it in words.'
          type: string
        starting: {type: integer}
        version: {minimum: 0, type: integer}
        warmth:
          description: '`kept` counts the idle instances that only spare later calls their start. They cost their app nothing, and their memory is free for others. `warmth` says why they exist.'
          type: string
      required:
        - node
        - name
        - sandbox
        - app
        - function
        - version
        - instances
        - starting
        - in_flight
        - queued
        - memory_bytes
        - cpu
        - cpu_waiting
      type: object
    Plan:
      description: Plan lists what a release changes.
      properties:
        app: {type: string}
        base: {description: '`base` identifies the state to which the steps apply.', type: string}
        databases:
          additionalProperties: {type: string}
          description: '`databases` names, by function, a database file that would be lost with an instance. The cluster refuses such a release.'
          type: object
        flags:
          additionalProperties: {items: {type: string}, type: array}
          description: '`flags` has [DeployRequest.`flags`] of each function''s live version, if that is known. `records_flags` means that every node takes that field.'
          type: object
        leftovers:
          description: '`leftovers` names the running triggers that an earlier deploy of the function has made, that the description lacks, and that stay without [AppSpec.Prune].'
          items: {type: string}
          type: array
        predecessors:
          description: '`predecessors` lists the functions whose triggers would run beside the first ones of [AppSpec.Only]. If that function is one of them under a new name, plan again with [AppSpec.Replaces].'
          items: {$ref: '#/components/schemas/Predecessor'}
          type: array
        provisional:
          description: '`provisional` means that the plan lacks what depends on the tasks of its new versions. Plan again once those are staged.'
          type: boolean
        records_flags:
          description: '`flags` has [DeployRequest.`flags`] of each function''s live version, if that is known. `records_flags` means that every node takes that field.'
          type: boolean
        records_folder:
          description: '`records_folder` means that the release would store [AppSpec.Folder].'
          type: boolean
        release:
          description: '`release` is the app''s current release once the plan is committed, and 0 before.'
          minimum: 0
          type: integer
        restores: {description: '`restores` is the release that a rollback returns to.', minimum: 0, type: integer}
        steps: {items: {$ref: '#/components/schemas/PlanStep'}, type: array}
        versions:
          additionalProperties: {minimum: 0, type: integer}
          description: '`versions` holds the live version of each function afterwards, if it exists yet.'
          type: object
        warnings: {items: {type: string}, type: array}
      required: [app, steps, base]
      type: object
    PlanStep:
      description: PlanStep changes one part of an app.
      properties:
        access:
          description: '`access` says whether a new or changed route needs credentials.'
          enum: [public, guarded]
          type: string
        action: {enum: [new, changed, removed, paused, run], type: string}
        changes: {items: {$ref: '#/components/schemas/Change'}, type: array}
        deletes:
          description: '`deletes` describes the data that the step deletes, which needs a confirmation.'
          type: string
        kind:
          description: '`kind` is function, task, trigger, connection, domain, app, migration or a kind of source.'
          type: string
        name: {type: string}
        overwrites:
          description: '`overwrites` describes the canary, the route''s protection, the change made by hand or the other project''s deploy that the step replaces, which needs a confirmation too.'
          type: string
        text: {description: '`text` describes the step in one line.', type: string}
      required: [action, kind, name, text]
      type: object
    Platform:
      description: Platform is a kind of node that code is built for.
      properties:
        arch: {type: string}
        managed: {description: '`managed` is true if they can run managed runtimes.', type: boolean}
        nodes: {description: '`nodes` is the number of such nodes.', type: integer}
        os: {type: string}
        versions:
          additionalProperties: {type: string}
          description: '`versions` holds the interpreters'' versions by runtime, such as "3.11" for "python" and "20" for "nodejs". "python.release" has Python''s whole version, such as "3.11.2".'
          type: object
      required: [os, arch, nodes]
      type: object
    Predecessor:
      description: Predecessor is a function that was deployed on its own, and has running triggers.
      properties:
        folder:
          description: '`project` and `folder` are those of its AppSpec, as far as they are known.'
          type: string
        function: {type: string}
        identical:
          description: '`identical` means that it has the code and the settings of the new function.'
          type: boolean
        project:
          description: '`project` and `folder` are those of its AppSpec, as far as they are known.'
          type: string
        same_events:
          description: '`same_events` means that one of its deployed triggers has the schedule or the source of a new one.'
          type: boolean
        triggers: {items: {type: string}, type: array}
      required: [function, triggers]
      type: object
    Preparation:
      description: Preparation describes a node that has been fetching, unpacking or compiling a version's code for some seconds.
      properties:
        name: {type: string}
        node: {type: string}
        progress: {description: '`progress` names the step, with its files and bytes so far.', type: string}
        version: {minimum: 0, type: integer}
      required: [node, name, version, progress]
      type: object
    Problem:
      description: Problem is the error document (RFC 9457, application/problem+json).
      properties:
        code: {$ref: '#/components/schemas/Code'}
        detail: {type: string}
        error:
          $ref: '#/components/schemas/FunctionError'
          description: '`error` is set only for "function_error".'
        proposal:
          description: '`proposal` may be set for "check_failed". With these settings the version would probably start.'
          items: {$ref: '#/components/schemas/ProposedSetting'}
          type: array
        request_id: {type: string}
        resend: {$ref: '#/components/schemas/Resend', enum: ["no", safe, if_idempotent]}
        risk:
          description: '`risk` is set if the request needs a confirmation, as in "open route admin, which would be public". To give it, repeat the request with the header X-Covey-Confirm: true.'
          type: string
        status: {type: integer}
        title: {type: string}
        type: {description: '`type` is "urn:covey:error:" and the code.', type: string}
      required: [type, title, status, code, request_id, resend]
      type: object
    ProposedSetting:
      description: ProposedSetting is a value that a function needs, judging by its files or by its start.
      properties:
        name:
          description: '`name` is a key of covey.yaml, such as "memory". A variable is "env.NAME".'
          type: string
        reason: {type: string}
        value: {description: '`value` is written as in covey.yaml, without quotes.', type: string}
      required: [name, value, reason]
      type: object
    Provision:
      description: Provision keeps instances warm at certain times of the week.
      properties:
        count:
          description: '`count` is the number of warm instances in the cluster. The largest of Min and all active windows applies.'
          minimum: 0
          type: integer
        days:
          description: '`days` lists the days on which the window starts, such as mon-fri or sat,sun. Empty means every day.'
          type: string
        from:
          description: '`from` and `to` are times of day such as 08:00. `to` is exclusive and may be 24:00 or fall on the next day. If both are empty, the window is the whole day.'
          type: string
        to:
          description: '`from` and `to` are times of day such as 08:00. `to` is exclusive and may be 24:00 or fall on the next day. If both are empty, the window is the whole day.'
          type: string
        zone: {description: '`zone` is an IANA time zone. Empty means UTC.', type: string}
      required: [count]
      type: object
    Publication:
      description: Publication is an event to publish.
      properties:
        attributes:
          additionalProperties: {type: string}
          description: '`attributes` is metadata. The platform interprets type, source, subject and trace.'
          type: object
        bytes:
          contentEncoding: base64
          description: '`text` holds a textual payload such as JSON. `bytes` holds any other payload, in base64.'
          type: string
        content_type: {type: string}
        dedup: {description: '`dedup` suppresses later events with the same value for ten minutes.', type: string}
        delay_ms:
          description: '`delay_ms` delays a queue message. It defaults to the queue''s delay.'
          type: integer
        group:
          description: '`group` and `priority` are only for a queue''s messages. They work as for a call; see CallOptions.'
          type: string
        id: {type: string}
        key:
          description: '`key` is the ordering key. Events with the same key are delivered in order.'
          type: string
        priority:
          description: '`group` and `priority` are only for a queue''s messages. They work as for a call; see CallOptions.'
          enum: [high, normal, low]
          type: string
        replace:
          description: '`replace` makes a queue''s message take the place of the waiting one with its `dedup`. If none waits, it is added.'
          type: boolean
        size: {description: '`size` replaces a payload that is too large to list.', type: integer}
        text:
          description: '`text` holds a textual payload such as JSON. `bytes` holds any other payload, in base64.'
          type: string
        time: {format: date-time, type: string}
      type: object
    PublishRequest:
      description: PublishRequest publishes events atomically.
      properties: {events: {items: {$ref: '#/components/schemas/Publication'}, type: array}}
      required: [events]
      type: object
    Published:
      description: Published acknowledges a published event.
      properties:
        duplicate: {type: boolean}
        id: {type: string}
        position:
          description: '`position` is the sequence number in the queue or stream.'
          minimum: 0
          type: integer
      required: [id, position]
      type: object
    QueueStatus:
      description: QueueStatus counts a queue's messages. Besides user queues, there are internal queues for triggers, asynchronous calls and deliveries to URLs.
      properties:
        bytes: {minimum: 0, type: integer}
        dead:
          description: '`ready` messages can be delivered now, and `delayed` ones are not yet due. `leased` messages are in flight, and `dead` ones are dead-lettered.'
          minimum: 0
          type: integer
        delayed:
          description: '`ready` messages can be delivered now, and `delayed` ones are not yet due. `leased` messages are in flight, and `dead` ones are dead-lettered.'
          minimum: 0
          type: integer
        held_by:
          description: '`held_by` names what keeps the ready messages of a trigger waiting, and `hold` explains it in words.'
          enum: [paused, concurrency, rate, groups, window, nodes]
          type: string
        hold:
          description: '`held_by` names what keeps the ready messages of a trigger waiting, and `hold` explains it in words.'
          type: string
        kind:
          description: '`kind` is "queue", "trigger", "async" or "send". `name` identifies the queue, trigger or function.'
          type: string
        leased:
          description: '`ready` messages can be delivered now, and `delayed` ones are not yet due. `leased` messages are in flight, and `dead` ones are dead-lettered.'
          minimum: 0
          type: integer
        name:
          description: '`kind` is "queue", "trigger", "async" or "send". `name` identifies the queue, trigger or function.'
          type: string
        oldest:
          description: '`oldest` is when the oldest live message was accepted.'
          format: date-time
          type: string
        ready:
          description: '`ready` messages can be delivered now, and `delayed` ones are not yet due. `leased` messages are in flight, and `dead` ones are dead-lettered.'
          minimum: 0
          type: integer
      required: [kind, name, ready, delayed, leased, dead, bytes]
      type: object
    ReceiveRequest:
      description: ReceiveRequest asks a queue for messages.
      properties:
        max:
          description: '`max` messages, 1 by default; the request waits up to `wait_ms` for the first.'
          type: integer
        visibility_timeout_ms:
          description: '`visibility_timeout_ms` is the lease duration. It defaults to the queue''s setting.'
          type: integer
        wait_ms:
          description: '`max` messages, 1 by default; the request waits up to `wait_ms` for the first.'
          type: integer
      type: object
    Received:
      description: Received is a message that is leased until it is settled or its visibility timeout expires.
      properties:
        attempt: {minimum: 0, type: integer}
        attributes:
          additionalProperties: {type: string}
          description: '`attributes` is metadata. The platform interprets type, source, subject and trace.'
          type: object
        bytes:
          contentEncoding: base64
          description: '`text` holds a textual payload such as JSON. `bytes` holds any other payload, in base64.'
          type: string
        content_type: {type: string}
        group:
          description: '`group` and `priority` are only for a queue''s messages. They work as for a call; see CallOptions.'
          type: string
        id: {type: string}
        key:
          description: '`key` is the ordering key. Events with the same key are delivered in order.'
          type: string
        lease: {description: '`lease` identifies this delivery in a Settlement.', type: string}
        priority:
          description: '`group` and `priority` are only for a queue''s messages. They work as for a call; see CallOptions.'
          enum: [high, normal, low]
          type: string
        reason: {description: '`reason` is why the previous attempt failed.', type: string}
        size: {description: '`size` replaces a payload that is too large to list.', type: integer}
        text:
          description: '`text` holds a textual payload such as JSON. `bytes` holds any other payload, in base64.'
          type: string
        time: {format: date-time, type: string}
        until: {format: date-time, type: string}
      required: [lease, attempt, until]
      type: object
    Record:
      description: Record describes the path and outcome of one invocation.
      properties:
        app: {type: string}
        attempts: {items: {$ref: '#/components/schemas/AttemptRecord'}, type: array}
        bytes_in: {type: integer}
        bytes_out: {type: integer}
        caller: {type: string}
        disconnected:
          description: '`disconnected` is set if the caller had stopped waiting when the call ended.'
          type: boolean
        earlier_attempts:
          description: '`queue` is the source of the triggering event, if any. `earlier_attempts` counts that event''s previous deliveries.'
          minimum: 0
          type: integer
        entry_node: {type: string}
        error: {type: string}
        function: {type: string}
        keyed:
          description: '`keyed` is set if the call had a key. The key is not stored, because it may contain personal data.'
          type: boolean
        method:
          description: '`method`, `path` and `status` are set for an HTTP request. `path` lacks the query.'
          type: string
        outcome: {type: string}
        path:
          description: '`method`, `path` and `status` are set for an HTTP request. `path` lacks the query.'
          type: string
        queue:
          description: '`queue` is the source of the triggering event, if any. `earlier_attempts` counts that event''s previous deliveries.'
          type: string
        request_id: {type: string}
        start: {format: date-time, type: string}
        status:
          description: '`method`, `path` and `status` are set for an HTTP request. `path` lacks the query.'
          type: integer
        task: {description: '`task` is the one that was called, if the function has tasks.', type: string}
        took_ms: {type: number}
        usage: {$ref: '#/components/schemas/Usage'}
        version: {minimum: 0, type: integer}
      required:
        - request_id
        - app
        - function
        - version
        - entry_node
        - start
        - took_ms
        - outcome
        - bytes_in
        - bytes_out
        - attempts
        - usage
      type: object
    RefusedSubmission:
      description: RefusedSubmission is a call that will not run.
      properties:
        code:
          $ref: '#/components/schemas/Code'
          description: '`code` is that of the error which the call would have got in a request of its own.'
        id: {type: string}
        reason: {type: string}
      required: [id, reason]
      type: object
    Release:
      description: Release is what was live in an app after a change to its live versions or its triggers.
      properties:
        app: {type: string}
        by: {description: '`by` describes the token that made it.', type: string}
        canaries:
          additionalProperties: {type: string}
          description: '`canaries` describes the functions whose calls were split, as in "3 (10% to 4)".'
          type: object
        changes: {items: {type: string}, type: array}
        commit: {type: string}
        created: {format: date-time, type: string}
        release: {minimum: 0, type: integer}
        restores:
          description: '`restores` is the release that it returned to, if it is a rollback.'
          minimum: 0
          type: integer
        triggers: {items: {type: string}, type: array}
        versions: {additionalProperties: {minimum: 0, type: integer}, type: object}
      required: [app, release, created, changes]
      type: object
    ReleaseRequest:
      description: ReleaseRequest commits a plan.
      properties:
        base:
          description: '`base` is that of the Plan. The request fails with 409 if the app has changed since.'
          type: string
        commit: {description: '`commit` is the Git commit, for display.', type: string}
        confirmed:
          description: '`confirmed` lists, as KIND/NAME, the steps that may delete data or overwrite something.'
          items: {type: string}
          type: array
        connections:
          additionalProperties: {$ref: '#/components/schemas/ConnectionSpec'}
          description: '`connections` defines those to Kafka, NATS and PostgreSQL. One without a URL only has to exist.'
          type: object
        fail_on:
          description: '`fail_on` is a threshold as in AdvisoryPolicy, for the functions that get no new version.'
          type: string
        folder:
          description: '`folder` is HOST:PATH of the description, with `only`. It comes back in a Predecessor. Send it only after a plan with RecordsFolder.'
          type: string
        force: {description: '`force` plans a new version of every function.', type: boolean}
        functions: {additionalProperties: {$ref: '#/components/schemas/AppFunction'}, type: object}
        migration:
          description: '`migration` names a job. If the plan has a step for it, the client runs it before it stages the other functions.'
          type: string
        no_check:
          description: '`no_check` moves the traffic at once, without starting instances for it first.'
          type: boolean
        only:
          description: '`only` limits the release to one function, its triggers and the sources that they use.'
          type: string
        profile:
          description: '`project` and `profile` say where the description comes from. A release from other ones than the last needs a confirmation. A project is REPOSITORY[:FOLDER]. An empty part is unknown, and matches any.'
          type: string
        project:
          description: '`project` and `profile` say where the description comes from. A release from other ones than the last needs a confirmation. A project is REPOSITORY[:FOLDER]. An empty part is unknown, and matches any.'
          type: string
        prune: {description: '`prune` removes that function''s other triggers.', type: boolean}
        replaces:
          description: '`replaces` names a function that the one in `only` takes the place of. The release removes it, and its triggers pass to the new function or end. It has no effect if there is no such function.'
          type: string
        secrets:
          description: '`secrets` names those that must exist, besides the ones that functions and connections name.'
          items: {type: string}
          type: array
        sources:
          additionalProperties: {$ref: '#/components/schemas/AppSource'}
          description: '`sources` are keyed by KIND/NAME.'
          type: object
        triggers:
          additionalProperties: {$ref: '#/components/schemas/TriggerSpec'}
          description: '`triggers` may use sources that are not listed. Those keep their settings, or get the defaults.'
          type: object
      required: [base]
      type: object
    Removal:
      description: Removal is the progress of a node's deletion.
      properties:
        begun:
          description: '`begun` means that the node is leaving. Repeat the request with begun=true, so that it fails if the node has been resumed meanwhile.'
          type: boolean
        done:
          description: '`done` means that the node is no longer a member. Until then, repeat the request.'
          type: boolean
        id: {type: string}
        name: {type: string}
        progress: {description: '`progress` says what the deletion is waiting for.', type: string}
        warnings:
          description: '`warnings` say what stops working without the node.'
          items: {type: string}
          type: array
      required: [id, name, begun, done]
      type: object
    ReplayRequest:
      description: ReplayRequest redelivers retained events to a trigger.
      properties: {from: {description: '`from` is "all", or a time in RFC 3339.', type: string}}
      required: [from]
      type: object
    Request:
      description: Request is a recent call. Only an HTTP request has a method, a path and a status.
      properties:
        app: {type: string}
        function: {type: string}
        method: {type: string}
        outcome: {type: string}
        path: {description: '`path` is what the function saw, without the query.', type: string}
        request_id: {type: string}
        start: {format: date-time, type: string}
        status: {type: integer}
        took_ms: {description: '`took_ms` is the time until the response began.', type: number}
        version: {minimum: 0, type: integer}
      required: [request_id, app, function, version, start, outcome, method, path, status, took_ms]
      type: object
    Requests:
      description: Requests lists calls, the newest first.
      properties:
        items: {items: {$ref: '#/components/schemas/Request'}, type: array}
        missing:
          description: '`missing` names the nodes that did not respond. The requests that entered there are not listed.'
          items: {type: string}
          type: array
        next: {description: '`next` is the marker of the next page, if there is one.', type: string}
      required: [items]
      type: object
    Resend: {description: Resend indicates whether a failed call may be retried., type: string}
    ResolvedVersion:
      description: ResolvedVersion is the version for a series of asynchronous calls.
      properties:
        cluster: {description: '`cluster` is the cluster''s ID.', type: string}
        created:
          description: '`created` tells the version from another cluster''s with the same number.'
          format: date-time
          type: string
        durable: {type: boolean}
        job: {type: boolean}
        max_payload:
          description: '`max_payload` is the largest payload in bytes that the version takes, or 0 if only the app''s quota limits it.'
          type: integer
        number: {minimum: 0, type: integer}
        program:
          description: '`program` means that a call''s result is the files that a program leaves, or else its standard output.'
          type: boolean
        waits_for:
          description: '`waits_for` is set while no node that the version selects is up, as in "a node with pool=rented", or while none has prepared its code.'
          type: string
      required: [number, cluster, created]
      type: object
    Revision:
      description: Revision is the response to a write.
      properties: {revision: {minimum: 0, type: integer}}
      required: [revision]
      type: object
    Rollback:
      description: Rollback takes the calls away from a failing version. It either moves an alias to a version, or returns the app to a release.
      properties:
        alias: {type: string}
        canary: {description: '`canary` means that it only ends the split of the alias live.', type: boolean}
        release: {minimum: 0, type: integer}
        revision:
          description: '`revision` is the alias''s present one, or else the app''s present release.'
          minimum: 0
          type: integer
        version: {minimum: 0, type: integer}
      required: [revision]
      type: object
    RollbackRequest:
      description: RollbackRequest moves an alias back.
      properties:
        alias: {description: '`alias` to move; default "live".', type: string}
        version:
          description: '`version` is the target; 0 means the newest version before the alias''s current one.'
          minimum: 0
          type: integer
      type: object
    Rotation:
      description: Rotation is the result of rotating the sealing key.
      properties:
        resealed: {description: '`resealed` counts the values that were sealed with the new key.', type: integer}
      required: [resealed]
      type: object
    Runtime:
      description: 'Runtime is a managed runtime: an image whose interpreter and libraries replace those of the nodes.'
      properties:
        current: {$ref: '#/components/schemas/RuntimeImage'}
        name:
          description: '`name` is a language with its version, such as python3.13 or python3.13-ffmpeg.'
          type: string
        previous:
          $ref: '#/components/schemas/RuntimeImage'
          description: '`previous` is the image to which a rollback returns.'
        users:
          description: '`users` lists, as APP/NAME, the functions whose live versions use it, as far as the caller may see them.'
          items: {type: string}
          type: array
        warnings:
          description: '`warnings` names the nodes and functions that an installation could not try.'
          items: {type: string}
          type: array
      required: [name, current, users]
      type: object
    RuntimeImage:
      description: RuntimeImage is one installation of a runtime.
      properties:
        artifacts: {items: {$ref: '#/components/schemas/Artifact'}, type: array}
        installed: {format: date-time, type: string}
        version: {description: '`version` is what the interpreter reports, such as 3.13.5.', type: string}
      required: [version, installed, artifacts]
      type: object
    SQLImport:
      description: SQLImport is a step of one transaction that is too large for a request. A database stages one import at a time, and discards it after ten minutes without a step.
      properties:
        id: {description: '`id` is random, has up to 64 bytes, and is the same in all steps.', type: string}
        part: {description: '`part` is the number of parts that earlier steps have added.', type: integer}
        statements: {description: '`statements` are the part to add.', items: {type: string}, type: array}
        step:
          description: '`step` is add, commit or cancel. The commit runs all parts, and then the Worker''s migrations that the database lacks.'
          type: string
      required: [id, step, part]
      type: object
    SQLRequest:
      description: SQLRequest holds statements that run in one transaction.
      properties:
        import:
          $ref: '#/components/schemas/SQLImport'
          description: '`import` takes the place of the other fields.'
        migrate:
          description: '`migrate` first applies the Worker''s migrations that the database lacks, each in a transaction of its own.'
          type: boolean
        statements: {items: {type: string}, type: array}
      required: [statements]
      type: object
    SQLResult:
      description: SQLResult is that of one statement.
      properties:
        changes:
          description: '`changes` counts the rows that the statement has inserted, updated or deleted.'
          type: integer
        columns: {items: {type: string}, type: array}
        rows:
          description: '`rows` holds a list of values for each row. A blob is a list of bytes.'
          items: {}
          type: array
      required: [columns, rows, changes]
      type: object
    SQLResults:
      description: SQLResults has a result for each statement.
      properties:
        import:
          description: '`import` is an import''s state: staged, done or canceled. It is done after a cancel that came too late.'
          type: string
        results: {items: {$ref: '#/components/schemas/SQLResult'}, type: array}
      required: [results]
      type: object
    SavedBackup:
      description: SavedBackup reports that a client has stored a good backup.
      properties: {bytes: {type: integer}, location: {type: string}, started: {format: date-time, type: string}}
      required: [location, started, bytes]
      type: object
    Scan:
      description: Scan is the result of matching a version's packages against the advisories. A version is free of known vulnerabilities only if `vulnerabilities`, `unchecked`, `old` and `uncovered` are all empty.
      properties:
        app: {type: string}
        function: {type: string}
        old:
          description: '`unchecked` says why some packages were not checked, and `old` which data is out of date.'
          items: {type: string}
          type: array
        omitted:
          description: '`vulnerabilities` has the most severe first, and those with an exception last. `omitted` counts those beyond the list''s limit.'
          type: integer
        packages: {description: '`packages` is the number of packages that were checked.', type: integer}
        unchecked:
          description: '`unchecked` says why some packages were not checked, and `old` which data is out of date.'
          items: {type: string}
          type: array
        uncovered:
          description: '`uncovered` names the parts that no scan can check, such as native code. They fail no threshold.'
          items: {type: string}
          type: array
        version: {minimum: 0, type: integer}
        vulnerabilities:
          description: '`vulnerabilities` has the most severe first, and those with an exception last. `omitted` counts those beyond the list''s limit.'
          items: {$ref: '#/components/schemas/Vulnerability'}
          type: array
      required: [app, function, version, packages]
      type: object
    Schedule:
      description: Schedule is a stored ScheduleSpec.
      properties:
        attributes:
          additionalProperties: {type: string}
          description: '`attributes` is metadata for each call.'
          type: object
        body:
          contentEncoding: base64
          description: '`body` is the payload of each call, of at most 32 KiB.'
          type: string
        content_type:
          description: '`content_type` is that of the payload. The default is "application/json".'
          type: string
        cron:
          description: '`cron` says when to run, as for a trigger: a cron expression, rate(5 minutes) or at(2030-12-24T18:00:00).'
          type: string
        dry_run: {description: '`dry_run` only checks the schedule, and stores nothing.', type: boolean}
        function: {type: string}
        group:
          description: '`group`, `priority`, `order_key` and `unique` are the options of each call. With `unique`, a run is skipped while the one before has not ended.'
          type: string
        key:
          description: '`key` tells it from the function''s other schedules, in up to 256 bytes.'
          type: string
        last:
          description: '`last` is the time of the last run, and `problem` says why that run has submitted no call.'
          format: date-time
          type: string
        next:
          description: '`next` is the time of the next run. If it has passed, that run waits for the cluster, or for room in the app''s storage.'
          format: date-time
          type: string
        order_key:
          description: '`group`, `priority`, `order_key` and `unique` are the options of each call. With `unique`, a run is skipped while the one before has not ended.'
          type: string
        priority:
          description: '`group`, `priority`, `order_key` and `unique` are the options of each call. With `unique`, a run is skipped while the one before has not ended.'
          enum: [high, normal, low]
          type: string
        problem:
          description: '`last` is the time of the last run, and `problem` says why that run has submitted no call.'
          type: string
        qualifier:
          description: '`qualifier` is a version number, an alias or "$LATEST"; empty means "live".'
          type: string
        unique:
          description: '`group`, `priority`, `order_key` and `unique` are the options of each call. With `unique`, a run is skipped while the one before has not ended.'
          type: string
        zone: {description: '`zone` is a time zone such as Europe/Berlin. The default is UTC.', type: string}
      required: [function, key, cron, next]
      type: object
    ScheduleSpec:
      description: ScheduleSpec describes a schedule that a program makes. It submits a call of a function or a task at each of its times.
      properties:
        attributes:
          additionalProperties: {type: string}
          description: '`attributes` is metadata for each call.'
          type: object
        body:
          contentEncoding: base64
          description: '`body` is the payload of each call, of at most 32 KiB.'
          type: string
        content_type:
          description: '`content_type` is that of the payload. The default is "application/json".'
          type: string
        cron:
          description: '`cron` says when to run, as for a trigger: a cron expression, rate(5 minutes) or at(2030-12-24T18:00:00).'
          type: string
        dry_run: {description: '`dry_run` only checks the schedule, and stores nothing.', type: boolean}
        group:
          description: '`group`, `priority`, `order_key` and `unique` are the options of each call. With `unique`, a run is skipped while the one before has not ended.'
          type: string
        key:
          description: '`key` tells it from the function''s other schedules, in up to 256 bytes.'
          type: string
        order_key:
          description: '`group`, `priority`, `order_key` and `unique` are the options of each call. With `unique`, a run is skipped while the one before has not ended.'
          type: string
        priority:
          description: '`group`, `priority`, `order_key` and `unique` are the options of each call. With `unique`, a run is skipped while the one before has not ended.'
          enum: [high, normal, low]
          type: string
        qualifier:
          description: '`qualifier` is a version number, an alias or "$LATEST"; empty means "live".'
          type: string
        unique:
          description: '`group`, `priority`, `order_key` and `unique` are the options of each call. With `unique`, a run is skipped while the one before has not ended.'
          type: string
        zone: {description: '`zone` is a time zone such as Europe/Berlin. The default is UTC.', type: string}
      required: [key, cron]
      type: object
    Schedules:
      description: Schedules is a page of schedules, in the order of their functions and keys.
      properties:
        items: {items: {$ref: '#/components/schemas/Schedule'}, type: array}
        next: {description: '`next` is the marker of the next page.', type: string}
        total:
          description: '`total` counts the schedules of the whole app. The list of one function omits it.'
          minimum: 0
          type: integer
      required: [items]
      type: object
    Secret:
      description: Secret describes a secret, without its value.
      properties:
        app: {type: string}
        name: {type: string}
        updated: {format: date-time, type: string}
        used_by:
          description: '`used_by` lists the functions with an alias whose version names the secret.'
          items: {type: string}
          type: array
      required: [app, name, updated]
      type: object
    SecretValue:
      description: SecretValue sets a secret.
      properties:
        value:
          contentEncoding: base64
          description: '`value` has 1 byte to 32 KiB. JSON carries it in base64.'
          type: string
      required: [value]
      type: object
    Selection:
      description: Selection selects queue messages. Empty `seqs` selects all.
      properties:
        cause:
          description: '`cause` selects the dead letters with one cause, as a Survey names it, instead of `seqs`.'
          type: string
        dead: {description: '`dead` makes a purge apply to dead letters.', type: boolean}
        group: {description: '`group` selects the messages of one group, instead of `seqs`.', type: string}
        seqs: {items: {minimum: 0, type: integer}, type: array}
      type: object
    Selector:
      description: Selector selects the asynchronous calls of an app that match all of its fields.
      properties:
        cause: {description: '`cause` is that of the last failure, as a Survey names it.', type: string}
        error_type:
          description: '`error_type` is the type of the error with which the handler has failed last, such as ValueError.'
          type: string
        failed_before:
          description: '`failed_before` spares the calls that have failed at or after this time. Only a redrive takes it.'
          format: date-time
          type: string
        function: {type: string}
        group:
          description: '`group` also makes the work proportional to that group, and not to its queues.'
          type: string
        id: {description: '`id` selects one call.', type: string}
        since:
          description: '`since` and `until` bound the time at which a call was accepted. `until` is exclusive.'
          format: date-time
          type: string
        status:
          description: '`status` may also name a part of the waiting calls: those that are ready to run, delayed by their sender, or retrying.'
          enum: [waiting, running, succeeded, failed, cancelled, ready, delayed, retrying]
          type: string
        until:
          description: '`since` and `until` bound the time at which a call was accepted. `until` is exclusive.'
          format: date-time
          type: string
      type: object
    SettleRequest:
      description: SettleRequest settles leases atomically.
      properties: {leases: {items: {$ref: '#/components/schemas/Settlement'}, type: array}}
      required: [leases]
      type: object
    Settlement:
      description: Settlement reports the outcome of a received message.
      properties:
        delay_ms:
          description: '`verdict` is "done", "retry" (after `delay_ms`), "release" (returned unprocessed) or "dead".'
          type: integer
        lease: {type: string}
        reason: {type: string}
        verdict:
          description: '`verdict` is "done", "retry" (after `delay_ms`), "release" (returned unprocessed) or "dead".'
          enum: [done, retry, release, dead]
          type: string
      required: [lease, verdict]
      type: object
    Share:
      description: Share is a node's part of a function's concurrency limit.
      properties:
        name: {type: string}
        node: {type: string}
        releasing:
          description: '`releasing` is former share that the node may still be using. It is reassigned once the node confirms the release or its calls must have timed out.'
          type: integer
        share: {description: '`share` is the node''s limit on concurrent calls.', type: integer}
      required: [node, name, share]
      type: object
    Source:
      description: Source is a queue, topic, bus, stream, bucket or table.
      properties:
        app: {type: string}
        connection: {description: '`connection` to the server that holds the events.', type: string}
        created: {format: date-time, type: string}
        deduplicate:
          description: Drop a message of an SQS client if one with the same body arrived in the last ten minutes.
          type: boolean
        delay_ms:
          description: How long to delay the delivery of a new message (at most 366d).
          minimum: 0
          type: integer
        description: {description: Free-form description., type: string}
        expires:
          description: Attribute that holds the date when an item of a typed table expires, in seconds since 1970.
          type: string
        images:
          description: 'What a typed table''s events contain: the item before and after the change (the default), one of the two, or only its keys (both, new, old, keys).'
          enum: [both, new, old, keys]
          type: string
        indexes:
          description: Secondary indexes of a typed table, by name; each has the field key, and optionally the fields local and include.
        item_ttl_ms:
          description: Lifetime of items that are written without a TTL (at most 3650d).
          minimum: 0
          type: integer
        key:
          description: Partition key and optional sort key of a typed table, each as NAME, NAME:number or NAME:binary.
          items: {type: string}
          type: array
        kind:
          description: '`kind` is "queue", "topic", "bus", "stream", "bucket", "table", "postgres" or "outbox".'
          type: string
        max_receives:
          description: Number of times a client can receive a message before it is dead-lettered (default 5; at most 1000).
          minimum: 0
          type: integer
        name: {type: string}
        ordered: {description: Deliver messages in order even if they have no key., type: boolean}
        remote:
          description: Name of the topic or stream on the connection's server (default the source's name).
          type: string
        retention_ms:
          description: How long events are retained for reading and replay (at least 1s; at most 365d).
          minimum: 0
          type: integer
        revision:
          description: '`revision` changes on every update and serves as the ETag.'
          minimum: 0
          type: integer
        tables:
          description: '`tables` whose changes become events, each as TABLE or SCHEMA.TABLE.'
          items: {type: string}
          type: array
        tasks: {description: '`tasks` and functions that its rows may call.', items: {type: string}, type: array}
        triggers:
          description: '`triggers` names the triggers that receive the source''s events.'
          items: {type: string}
          type: array
        updated: {format: date-time, type: string}
        visibility_timeout_ms:
          description: How long a received message stays hidden from other consumers (default 30s; at most 12h).
          minimum: 0
          type: integer
      required: [kind, app, name, revision, created, updated]
      type: object
    SourceSpec:
      description: SourceSpec holds the settings of a source. A zero field selects the default.
      properties:
        connection: {description: '`connection` to the server that holds the events.', type: string}
        deduplicate:
          description: Drop a message of an SQS client if one with the same body arrived in the last ten minutes.
          type: boolean
        delay_ms:
          description: How long to delay the delivery of a new message (at most 366d).
          minimum: 0
          type: integer
        description: {description: Free-form description., type: string}
        expires:
          description: Attribute that holds the date when an item of a typed table expires, in seconds since 1970.
          type: string
        images:
          description: 'What a typed table''s events contain: the item before and after the change (the default), one of the two, or only its keys (both, new, old, keys).'
          enum: [both, new, old, keys]
          type: string
        indexes:
          description: Secondary indexes of a typed table, by name; each has the field key, and optionally the fields local and include.
        item_ttl_ms:
          description: Lifetime of items that are written without a TTL (at most 3650d).
          minimum: 0
          type: integer
        key:
          description: Partition key and optional sort key of a typed table, each as NAME, NAME:number or NAME:binary.
          items: {type: string}
          type: array
        max_receives:
          description: Number of times a client can receive a message before it is dead-lettered (default 5; at most 1000).
          minimum: 0
          type: integer
        ordered: {description: Deliver messages in order even if they have no key., type: boolean}
        remote:
          description: Name of the topic or stream on the connection's server (default the source's name).
          type: string
        retention_ms:
          description: How long events are retained for reading and replay (at least 1s; at most 365d).
          minimum: 0
          type: integer
        tables:
          description: '`tables` whose changes become events, each as TABLE or SCHEMA.TABLE.'
          items: {type: string}
          type: array
        tasks: {description: '`tasks` and functions that its rows may call.', items: {type: string}, type: array}
        visibility_timeout_ms:
          description: How long a received message stays hidden from other consumers (default 30s; at most 12h).
          minimum: 0
          type: integer
      type: object
    Status:
      description: Status describes the cluster as seen by the responding node.
      properties:
        alive:
          description: '`voters`, `standbys`, `observers`, `ephemeral` and `alive` count nodes.'
          type: integer
        apps: {type: integer}
        blob_store:
          $ref: '#/components/schemas/BlobStoreStatus'
          description: '`blob_store` is absent if blobs are on the nodes'' disks.'
        build: {type: string}
        builds:
          additionalProperties: {items: {type: string}, type: array}
          description: '`builds` has the names of the responding nodes, by their build. It has several keys during an upgrade.'
          type: object
        chosen_voters:
          description: '`chosen_voters` is the number of voters that an operator chose, or 0.'
          type: integer
        cluster_id: {type: string}
        data:
          $ref: '#/components/schemas/DataStatus'
          description: '`data` is absent if the leader could not count the copies in time.'
        ephemeral:
          description: '`voters`, `standbys`, `observers`, `ephemeral` and `alive` count nodes.'
          type: integer
        fault_tolerance:
          description: '`fault_tolerance` is how many more nodes may fail, whichever they are, before one of the `groups` loses its quorum or a blob its last copy.'
          type: integer
        features:
          description: '`features` lists the additions since version 0.1 that the cluster uses. No node can return to a build that lacks one.'
          items: {type: string}
          type: array
        functions: {type: integer}
        groups:
          description: '`fault_tolerance` is how many more nodes may fail, whichever they are, before one of the `groups` loses its quorum or a blob its last copy.'
          items: {$ref: '#/components/schemas/GroupStatus'}
          type: array
        index: {minimum: 0, type: integer}
        last_backup:
          $ref: '#/components/schemas/BackupFile'
          description: '`last_backup` is the newest backup that skipped nothing, scheduled or not. It is absent if there is none.'
        leader: {description: '`leader` is the leader''s ID, or empty if there is no leader.', type: string}
        leader_name: {type: string}
        may_restart:
          description: '`may_restart` reports whether any one node can restart now without an interruption. If not, `restart_blocker` says why.'
          type: boolean
        name: {description: '`node` and `name` identify the responding node.', type: string}
        node: {description: '`node` and `name` identify the responding node.', type: string}
        notes:
          description: '`notes` mention what is no problem of the cluster, such as a durable execution that has failed.'
          items: {type: string}
          type: array
        observers:
          description: '`voters`, `standbys`, `observers`, `ephemeral` and `alive` count nodes.'
          type: integer
        problems:
          description: '`problems` lists what is wrong, the most urgent first. `warnings` has the same as lines of text.'
          items: {$ref: '#/components/schemas/Alert'}
          type: array
        quorum: {description: '`quorum` reports whether the control plane can accept writes.', type: boolean}
        restart_blocker:
          description: '`may_restart` reports whether any one node can restart now without an interruption. If not, `restart_blocker` says why.'
          type: string
        role: {type: string}
        standbys:
          description: '`voters`, `standbys`, `observers`, `ephemeral` and `alive` count nodes.'
          type: integer
        started: {format: date-time, type: string}
        voters:
          description: '`voters`, `standbys`, `observers`, `ephemeral` and `alive` count nodes.'
          type: integer
        warnings:
          description: '`problems` lists what is wrong, the most urgent first. `warnings` has the same as lines of text.'
          items: {type: string}
          type: array
        zone_may_fail:
          description: '`zones` counts the values of the label "zone" among the voters. `zone_may_fail` reports whether the cluster would outlast the loss of any one zone.'
          type: boolean
        zones:
          description: '`zones` counts the values of the label "zone" among the voters. `zone_may_fail` reports whether the cluster would outlast the loss of any one zone.'
          type: integer
      required:
        - cluster_id
        - node
        - name
        - role
        - quorum
        - fault_tolerance
        - groups
        - zones
        - zone_may_fail
        - voters
        - standbys
        - observers
        - alive
        - index
        - apps
        - functions
        - build
        - started
        - may_restart
      type: object
    Step:
      description: Step is a timed phase of an invocation.
      properties: {name: {type: string}, took_ms: {type: number}}
      required: [name, took_ms]
      type: object
    Storage:
      description: Storage is what an app stores, without replicas, and the quota that applies to it.
      properties:
        code_bytes: {minimum: 0, type: integer}
        object_bytes: {minimum: 0, type: integer}
        queue_bytes: {minimum: 0, type: integer}
        quota_bytes: {minimum: 0, type: integer}
        result_bytes:
          description: '`result_bytes` counts the results and the progress of asynchronous calls.'
          minimum: 0
          type: integer
        stream_bytes: {minimum: 0, type: integer}
        table_bytes: {minimum: 0, type: integer}
        used_bytes: {minimum: 0, type: integer}
      required:
        - quota_bytes
        - used_bytes
        - code_bytes
        - object_bytes
        - queue_bytes
        - stream_bytes
        - table_bytes
        - result_bytes
      type: object
    StoreStatus:
      description: StoreStatus describes the size of the event store.
      properties:
        almost_full: {description: '`almost_full` is set from four fifths of the limit.', type: boolean}
        bytes: {type: integer}
        limit_bytes:
          description: '`limit_bytes` is the size up to which a majority of the voters has room for a second copy.'
          type: integer
        limited_by:
          description: '`limited_by` is the ID of the voter in that majority with the least room.'
          type: string
        missing_bytes:
          description: '`missing_bytes` is the disk space that this voter lacks. While it is set, the store refuses new data.'
          type: integer
      required: [bytes, limit_bytes, limited_by]
      type: object
    StoredEvent:
      description: StoredEvent is a queue message with its delivery state.
      properties:
        attempt: {minimum: 0, type: integer}
        attributes:
          additionalProperties: {type: string}
          description: '`attributes` is metadata. The platform interprets type, source, subject and trace.'
          type: object
        bytes:
          contentEncoding: base64
          description: '`text` holds a textual payload such as JSON. `bytes` holds any other payload, in base64.'
          type: string
        content_type: {type: string}
        group:
          description: '`group` and `priority` are only for a queue''s messages. They work as for a call; see CallOptions.'
          type: string
        id: {type: string}
        key:
          description: '`key` is the ordering key. Events with the same key are delivered in order.'
          type: string
        node: {description: '`node` holds the lease, if any.', type: string}
        not_before: {format: date-time, type: string}
        priority:
          description: '`group` and `priority` are only for a queue''s messages. They work as for a call; see CallOptions.'
          enum: [high, normal, low]
          type: string
        reason:
          description: '`reason` is why the last attempt failed or the message was dead-lettered.'
          type: string
        seq: {minimum: 0, type: integer}
        size: {description: '`size` replaces a payload that is too large to list.', type: integer}
        state:
          description: '`state` is "ready", "delayed", "leased" or "dead".'
          enum: [ready, delayed, leased, dead]
          type: string
        text:
          description: '`text` holds a textual payload such as JSON. `bytes` holds any other payload, in base64.'
          type: string
        time: {format: date-time, type: string}
      required: [seq, attempt, state]
      type: object
    StoredEvents:
      description: StoredEvents is a page of queue messages.
      properties:
        items: {items: {$ref: '#/components/schemas/StoredEvent'}, type: array}
        more: {description: '`more` is set if there is another page.', type: boolean}
      required: [items]
      type: object
    StreamRecord:
      description: StreamRecord is an event of a topic, bus, stream, bucket or table.
      properties:
        attributes:
          additionalProperties: {type: string}
          description: '`attributes` is metadata. The platform interprets type, source, subject and trace.'
          type: object
        bytes:
          contentEncoding: base64
          description: '`text` holds a textual payload such as JSON. `bytes` holds any other payload, in base64.'
          type: string
        content_type: {type: string}
        group:
          description: '`group` and `priority` are only for a queue''s messages. They work as for a call; see CallOptions.'
          type: string
        id: {type: string}
        key:
          description: '`key` is the ordering key. Events with the same key are delivered in order.'
          type: string
        position: {minimum: 0, type: integer}
        priority:
          description: '`group` and `priority` are only for a queue''s messages. They work as for a call; see CallOptions.'
          enum: [high, normal, low]
          type: string
        size: {description: '`size` replaces a payload that is too large to list.', type: integer}
        text:
          description: '`text` holds a textual payload such as JSON. `bytes` holds any other payload, in base64.'
          type: string
        time: {format: date-time, type: string}
      required: [position]
      type: object
    StreamRecords:
      description: StreamRecords is a page of records and the position of the next page.
      properties:
        items: {items: {$ref: '#/components/schemas/StreamRecord'}, type: array}
        next: {minimum: 0, type: integer}
      required: [items, next]
      type: object
    StreamStatus:
      description: StreamStatus reports a stream's size and the progress of its triggers.
      properties:
        bytes: {minimum: 0, type: integer}
        first: {minimum: 0, type: integer}
        kind: {type: string}
        last: {minimum: 0, type: integer}
        name: {type: string}
        triggers:
          additionalProperties: {minimum: 0, type: integer}
          description: '`triggers` maps each trigger to the last position that it has read.'
          type: object
      required: [kind, name, first, last, bytes]
      type: object
    Submission:
      description: Submission is one of Submissions.
      properties:
        after:
          description: '`after` names a group of the function''s app. The call begins when that group has no unfinished call, apart from those that wait for it in this way. Its handler learns how the group''s calls have ended.'
          type: string
        attributes:
          additionalProperties: {type: string}
          description: '`attributes` is metadata for this call. It overrides that of all calls.'
          type: object
        body: {contentEncoding: base64, description: '`body` is the payload, of at most 32 KiB.', type: string}
        content_type:
          description: '`content_type` is that of the payload. The default is "application/json", but a packed request has none.'
          type: string
        dedup:
          description: '`dedup` is the idempotency key. For ten minutes, a later call of the function with the same one is dropped, unless this one has been cancelled.'
          type: string
        delay_ms:
          description: '`delay_ms` postpones the call, by up to 366 days, or seven if it names a version by number.'
          type: integer
        group:
          description: '`group` says whose work the call is, such as a customer''s, in up to 256 bytes. The groups of a queue take turns.'
          type: string
        id: {description: '`id` is the call''s request `id`.', type: string}
        input:
          $ref: '#/components/schemas/ObjectRef'
          description: '`input` replaces `body` with the data of an object, which the caller must be allowed to read.'
        name:
          description: '`name` is the name of the payload, such as a file''s, which the function gets. It has up to 1,024 bytes of UTF-8.'
          type: string
        no_group:
          description: '`no_group` keeps a call that a function submits from inheriting the group of that function''s call.'
          type: boolean
        order_key:
          description: '`order_key` makes the function''s calls with the same key run one at a time, in the order of their submission.'
          type: string
        output:
          $ref: '#/components/schemas/ObjectRef'
          description: '`output` is where a successful call stores its response, unless the function names that itself. The caller must be allowed to write there.'
        priority: {description: '`priority` is "normal" by default.', enum: [high, normal, low], type: string}
        replace:
          description: '`replace` makes the call take the place of the earlier one with its `dedup`. If that is running, it gets no further attempt, and this call begins when it has ended.'
          type: boolean
        routing_key: {description: '`routing_key` is what the header X-Covey-Key is for a single call.', type: string}
        size:
          description: '`size` replaces `body` in a request of the type application/vnd.covey.submissions. Its JSON is one line, and the payloads follow the line break unencoded, in their order.'
          type: integer
        unique:
          description: '`unique` is a key that only one call of the function has while it waits or runs, in any group. Another submission with that key returns this call, as a duplicate. The key is free once the call has ended or has been cancelled.'
          type: string
      required: [id]
      type: object
    Submissions:
      description: Submissions are asynchronous calls of one function, which are stored together.
      properties:
        attributes:
          additionalProperties: {type: string}
          description: '`attributes` is metadata for all calls.'
          type: object
        calls:
          description: '`calls` has 1 to 256 calls, whose payloads have at most 256 KiB together.'
          items: {$ref: '#/components/schemas/Submission'}
          type: array
        key:
          description: '`key` deduplicates the request for ten minutes. The IDs of the calls do not, so a call may be repeated under its ID.'
          type: string
        qualifier:
          description: '`qualifier` is a version number, an alias or "$LATEST"; empty means "live".'
          type: string
        watched:
          description: '`watched` makes the retries quick, as the header X-Covey-`watched` does.'
          type: boolean
      required: [key, calls]
      type: object
    Submitted:
      description: Submitted confirms that all Submissions are durable, except for those that it lists.
      properties:
        duplicates:
          description: '`duplicates` has the calls that will not run, because an earlier one has their idempotency key or unique key.'
          items: {$ref: '#/components/schemas/DuplicateSubmission'}
          type: array
        executions:
          additionalProperties: {type: string}
          description: '`executions` names the execution that each call of a durable function has started, by the call''s ID. Such a call has no status of its own.'
          type: object
        refused:
          description: '`refused` has the calls that are at fault themselves, such as one whose payload does not match the function''s schema.'
          items: {$ref: '#/components/schemas/RefusedSubmission'}
          type: array
      type: object
    Suggestion:
      description: Suggestion holds the lists that cover what a function was seen to do.
      properties:
        denied:
          description: '`denied` is the part of both lists that the function tried without being allowed to.'
          items: {type: string}
          type: array
        network: {description: '`network` is empty if it cannot be determined.', items: {type: string}, type: array}
        permissions: {items: {type: string}, type: array}
        unused:
          description: '`unused` is the part of the live version''s lists that the function never needed.'
          items: {type: string}
          type: array
        warnings: {items: {type: string}, type: array}
      required: [permissions]
      type: object
    Survey:
      description: Survey counts asynchronous calls or a queue's messages, and lists a page of those with one status.
      properties:
        causes:
          description: '`causes` has the 20 most frequent causes, if the selector chooses the failed or the retrying ones. It ignores the selector''s cause.'
          items: {$ref: '#/components/schemas/Cause'}
          type: array
        counting:
          description: '`counting` means that the leader is still reading the calls for the first time. The other fields are then empty; ask again.'
          type: boolean
        counts:
          additionalProperties: {minimum: 0, type: integer}
          description: '`counts` has the numbers of waiting, running, succeeded, failed and cancelled ones. Ended calls count while their results are kept.'
          type: object
        dead_letters:
          description: '`dead_letters` is how many of the failed ones can be redriven.'
          minimum: 0
          type: integer
        items:
          description: '`items` is ordered by queue. Within each, unfinished ones are listed oldest first, and the others newest first.'
          items: {$ref: '#/components/schemas/SurveyItem'}
          type: array
        next: {description: '`previous` and `next` lead to the adjacent pages, if there are any.', type: string}
        other_causes:
          description: '`other_causes` is how many have a cause that is not among those.'
          minimum: 0
          type: integer
        previous: {description: '`previous` and `next` lead to the adjacent pages, if there are any.', type: string}
        waiting:
          additionalProperties: {minimum: 0, type: integer}
          description: '`waiting` divides the waiting ones into those that are ready, delayed and retrying.'
          type: object
      required: [counts, waiting, dead_letters, items]
      type: object
    SurveyItem:
      description: SurveyItem is a call or a message.
      properties:
        accepted: {format: date-time, type: string}
        attempts: {minimum: 0, type: integer}
        cancelling: {description: '`wait_reason` and `cancelling` are as in an Invocation.', type: boolean}
        finished:
          description: '`finished` and `took_ms` are set once only its result is left.'
          format: date-time
          type: string
        function: {description: '`function` is empty if no function consumes the queue.', type: string}
        group: {type: string}
        id: {type: string}
        input:
          description: '`input` has up to 120 characters of a textual payload, while its message exists. A very large payload has none.'
          type: string
        next:
          description: '`next` is when its delay ends, or the time of its next retry.'
          format: date-time
          type: string
        priority: {enum: [high, low], type: string}
        queue:
          description: '`queue`, as KIND/NAME, and `seq` locate its message, while that exists.'
          type: string
        reason: {description: '`reason` says why the last attempt failed.', type: string}
        seq:
          description: '`queue`, as KIND/NAME, and `seq` locate its message, while that exists.'
          minimum: 0
          type: integer
        status: {enum: [waiting, running, succeeded, failed, cancelled], type: string}
        took_ms: {description: '`finished` and `took_ms` are set once only its result is left.', type: number}
        wait_reason:
          description: '`wait_reason` and `cancelling` are as in an Invocation.'
          enum: [delayed, retrying]
          type: string
      required: [id, status, attempts, accepted]
      type: object
    SurveyQuery:
      description: SurveyQuery selects what a Survey counts and lists.
      properties:
        after: {description: '`after` is the Next of another page, and `before` its Previous.', type: string}
        before: {description: '`after` is the Next of another page, and `before` its Previous.', type: string}
        limit:
          description: '`limit` is the most items to list, up to 1,000. With 0, the survey only counts.'
          type: integer
        queue:
          description: '`queue` is KIND/NAME, as in a QueueStatus. It selects that queue''s messages instead of the app''s calls.'
          type: string
        selector:
          $ref: '#/components/schemas/Selector'
          description: '`selector` selects the calls to count. Its status only chooses those to list. With an ID, the survey has just that call, if it exists, and no counts.'
      type: object
    SurveyedGroup:
      description: SurveyedGroup is a group's counts, with the places of its work.
      properties:
        cancelled:
          description: '`cancelled` includes those that were replaced or purged.'
          minimum: 0
          type: integer
        executions:
          description: '`executions` counts those that were started in the group, by function. The other counts leave them out, except while their code waits for its turn or runs.'
          items: {$ref: '#/components/schemas/GroupExecutions'}
          type: array
        failed:
          description: '`failed` includes the dead letters. A redrive moves one back to `waiting`.'
          minimum: 0
          type: integer
        group: {type: string}
        map:
          $ref: '#/components/schemas/MapReport'
          description: '`map` is set if the group is a map''s. It also counts the inputs that have no call yet.'
        queues:
          description: '`queues` has those with its unfinished calls and messages, or with its dead letters.'
          items: {$ref: '#/components/schemas/GroupQueue'}
          type: array
        running: {minimum: 0, type: integer}
        succeeded: {minimum: 0, type: integer}
        total: {description: '`total` is the sum of the other five.', minimum: 0, type: integer}
        waiting:
          description: '`waiting` includes those that wait for a delay or a retry.'
          minimum: 0
          type: integer
      required: [group, waiting, running, succeeded, failed, cancelled, total]
      type: object
    TableStatus:
      description: TableStatus is the state of a typed table's data.
      properties:
        backfill:
          $ref: '#/components/schemas/Backfill'
          description: '`backfill` is absent once all indexes are ready, and the expiry applies to all items.'
        bytes:
          description: '`bytes` is the stored size of the items and their index entries.'
          minimum: 0
          type: integer
        indexes:
          description: '`indexes` is sorted by name.'
          items: {$ref: '#/components/schemas/IndexStatus'}
          type: array
        items: {minimum: 0, type: integer}
      required: [items, bytes, indexes]
      type: object
    TaskSettings:
      description: TaskSettings holds settings of a task. A zero field sets nothing.
      properties:
        attempts:
          description: Number of attempts before a call is dead-lettered; by default as for a trigger (at most 1000).
          minimum: 0
          type: integer
        job: {description: 'Run each call in an instance of its own, for up to 24 hours.', type: boolean}
        max_age_ms:
          description: How long a call is retried after it was accepted (at most 365d).
          minimum: 0
          type: integer
        max_backoff_ms: {description: Maximum delay before a retry (at most 24h)., minimum: 0, type: integer}
        max_concurrency:
          description: Maximum number of its submitted calls in progress across the cluster, and of each trigger's events (at most 1000000).
          minimum: 0
          type: integer
        min_backoff_ms: {description: Minimum delay before a retry (at most 24h)., minimum: 0, type: integer}
        per_group_max_concurrency:
          description: Maximum number of calls in progress for each group (at most 1000000).
          minimum: 0
          type: integer
        per_group_rate: {description: Maximum calls per second for each group (at most 1000000)., type: number}
        priority:
          description: '`priority` of the calls that state none, which also decides between the function''s tasks (high, normal, low).'
          enum: [high, normal, low]
          type: string
        rate:
          description: Maximum calls per second, in place of the function's rate (at most 1000000).
          type: number
        schedule:
          description: When to run the task without arguments, as for a schedule trigger; none takes away the schedule in its code.
          type: string
        timeout_ms:
          description: Maximum run time of a call; by default the function's, or 1h for a job (at most 24h).
          minimum: 0
          type: integer
        zone: {description: 'Time zone of the schedule, such as Europe/Berlin.', type: string}
      type: object
    TimelineEntry:
      description: TimelineEntry is an operation, one attempt of a step, a failed invocation, a pause or a resumption.
      properties:
        attempt: {minimum: 0, type: integer}
        callback: {description: '`callback` is the ID with which to answer a callback.', type: string}
        depth: {description: '`depth` counts the contexts on this page that enclose it.', type: integer}
        ended: {format: date-time, type: string}
        error:
          description: '`error` has the type and the message, followed by the lines of the stack.'
          type: string
        input: {type: string}
        name: {description: '`name` is the request ID if this is an invocation.', type: string}
        note:
          description: '`note` names the target of a chained call, or explains a pause, a resumption or an interruption.'
          type: string
        result: {type: string}
        started: {format: date-time, type: string}
        status:
          description: '`status` is the last one on this page. A pending step waits for its next attempt.'
          enum:
            - started
            - pending
            - succeeded
            - failed
            - cancelled
            - timed_out
            - stopped
            - paused
            - resumed
            - interrupted
          type: string
        truncated:
          description: '`truncated` means that one of the texts was cut, and ends in an ellipsis.'
          type: boolean
        type: {enum: [step, wait, callback, chained_invoke, context, invocation, execution], type: string}
        until:
          description: '`until` is the end of a wait, a step''s next attempt, or the time at which a callback times out.'
          format: date-time
          type: string
      required: [type, status, started]
      type: object
    Token:
      description: Token is a token's metadata. It never includes the secret.
      properties:
        app: {type: string}
        created: {format: date-time, type: string}
        description: {type: string}
        ephemeral: {description: '`ephemeral` marks a join token for ephemeral nodes.', type: boolean}
        expires: {description: '`expires` is zero if the token never expires.', format: date-time, type: string}
        id: {type: string}
        kind: {type: string}
        last_used:
          description: '`last_used` is accurate to five minutes, and zero if the token was never used.'
          format: date-time
          type: string
        scopes: {items: {type: string}, type: array}
        used:
          description: '`uses` is how many nodes may join with a join token, `used` how many did.'
          type: integer
        uses:
          description: '`uses` is how many nodes may join with a join token, `used` how many did.'
          type: integer
      required: [id, kind, created]
      type: object
    TokenRequest:
      description: TokenRequest asks for a new API token or access key.
      properties:
        app: {description: '`app` scopes the token to one app. Empty means all apps.', type: string}
        description: {description: '`description` is shown in token lists.', type: string}
        kind:
          description: '`kind` is "api", which is the default, or "aws-key" for AWS''s clients.'
          enum: [api, aws-key]
          type: string
        scopes:
          description: '`scopes` is required for an API token. For an access key it defaults to "invoke".'
          items: {type: string}
          type: array
        ttl_ms:
          description: '`ttl_ms` is the token''s lifetime. 0 means 90 days; a negative value means no expiry.'
          type: integer
      type: object
    Top:
      description: Top reports the cluster's activity during one interval and its load at the end.
      properties:
        alive: {description: '`alive` counts the nodes that gossip considers alive.', type: integer}
        calls_per_second: {type: number}
        cluster_id: {type: string}
        functions:
          description: '`nodes` is sorted by name, and `functions` by app, name and version. Versions without calls or instances are omitted.'
          items: {$ref: '#/components/schemas/TopFunction'}
          type: array
        in_flight: {type: integer}
        leader: {description: '`leader` is a name; empty when there is none.', type: string}
        missing:
          description: '`missing` lists the nodes that did not respond. All totals exclude them.'
          items: {type: string}
          type: array
        nodes:
          description: '`nodes` is sorted by name, and `functions` by app, name and version. Versions without calls or instances are omitted.'
          items: {$ref: '#/components/schemas/TopNode'}
          type: array
        queued: {type: integer}
        time: {format: date-time, type: string}
        window_ms: {description: '`window_ms` is the measured length of the interval.', type: integer}
      required: [time, window_ms, cluster_id, alive, calls_per_second, in_flight, queued, nodes, functions]
      type: object
    TopFunction:
      description: TopFunction reports one version's activity. `calls` are counted when they finish.
      properties:
        aliases:
          description: '`aliases` lists the aliases that point to the version, including weighted ones.'
          items: {type: string}
          type: array
        app: {type: string}
        calls: {minimum: 0, type: integer}
        calls_per_second: {type: number}
        cold: {minimum: 0, type: integer}
        cold_ratio:
          description: '`cold_ratio` is `cold` ÷ `calls`; it and the response times are absent without calls. `p50_ms` and `p99_ms` are off by at most a sixteenth.'
          type: number
        errors: {minimum: 0, type: integer}
        errors_per_second: {type: number}
        forwarded: {minimum: 0, type: integer}
        function: {type: string}
        in_flight: {type: integer}
        instances:
          description: '`instances` counts ready instances, `nodes` the nodes that host them, and `starting` the instances that are not yet ready.'
          type: integer
        nodes:
          description: '`instances` counts ready instances, `nodes` the nodes that host them, and `starting` the instances that are not yet ready.'
          type: integer
        p50_ms:
          description: '`cold_ratio` is `cold` ÷ `calls`; it and the response times are absent without calls. `p50_ms` and `p99_ms` are off by at most a sixteenth.'
          type: number
        p99_ms:
          description: '`cold_ratio` is `cold` ÷ `calls`; it and the response times are absent without calls. `p50_ms` and `p99_ms` are off by at most a sixteenth.'
          type: number
        queued: {type: integer}
        resent: {description: '`resent` counts attempts beyond the first of each call.', minimum: 0, type: integer}
        starting:
          description: '`instances` counts ready instances, `nodes` the nodes that host them, and `starting` the instances that are not yet ready.'
          type: integer
        version: {minimum: 0, type: integer}
      required:
        - app
        - function
        - version
        - calls
        - errors
        - cold
        - forwarded
        - resent
        - calls_per_second
        - errors_per_second
        - in_flight
        - queued
        - instances
        - starting
        - nodes
      type: object
    TopNode:
      description: TopNode reports one node's activity.
      properties:
        alive: {type: boolean}
        busy: {description: '`idle`, `busy` and `starting` count instances.', type: integer}
        calls_per_second:
          description: '`calls_per_second` counts calls that ran on the node, regardless of their entry node.'
          type: number
        cpu_percent:
          description: '`cpu_percent` is the utilization of all the machine''s CPUs by all processes, or absent if unknown.'
          type: number
        draining: {type: boolean}
        error:
          description: '`error` is set if the node did not respond, in which case the numbers are zero.'
          type: string
        id: {type: string}
        idle: {description: '`idle`, `busy` and `starting` count instances.', type: integer}
        in_flight: {type: integer}
        leader: {type: boolean}
        memory_limit_bytes: {type: integer}
        memory_used_bytes: {type: integer}
        name: {type: string}
        queued: {type: integer}
        role: {type: string}
        starting: {description: '`idle`, `busy` and `starting` count instances.', type: integer}
      required:
        - id
        - name
        - role
        - leader
        - alive
        - draining
        - memory_used_bytes
        - memory_limit_bytes
        - idle
        - busy
        - starting
        - in_flight
        - queued
        - calls_per_second
      type: object
    Trigger:
      description: Trigger binds a function to an event source.
      properties:
        adaptive:
          description: Let a window find out how many calls may run, which is the default; with false, maxConcurrency alone decides.
          type: boolean
        app: {type: string}
        async: {description: Apply the settings to the function's asynchronous calls., type: boolean}
        attempts:
          description: Number of attempts before an event is dead-lettered; by default 12, but 3 for timeouts, crashes, jobs and schedules (at most 1000).
          minimum: 0
          type: integer
        attributes: {description: '`pattern` that an event''s attributes must match, as in a filter policy of SNS.'}
        auth:
          description: 'How requests are authorized: private needs a token, public nothing, webhook a signature, and authorizer asks a function (private, public, webhook, authorizer; default private).'
          enum: [private, public, webhook, authorizer]
          type: string
        authorizer:
          description: '`function` that allows or denies each request, as NAME or NAME:ALIAS.'
          type: string
        authorizer_identity:
          description: Where a request must carry credentials, or else it gets 401; each is header:NAME or query:NAME, and the default for a token is header:Authorization.
          items: {type: string}
          type: array
        authorizer_key_check:
          description: '`function` that must accept the API key in the header x-api-key, as a token, before the authorizer is asked.'
          type: string
        authorizer_payload:
          description: Version of the event format that the authorizer gets; by default the same as the payload setting (1.0, 2.0).
          enum: ["1.0", "2.0"]
          type: string
        authorizer_prefix:
          description: First segments of the route's path, to hide from an authorizer that was written without them.
          type: string
        authorizer_scopes:
          description: Accepted scopes; a JWT must have at least one of them.
          items: {type: string}
          type: array
        authorizer_stage: {description: 'Stage that the authorizer sees, as it did on AWS (default $default).', type: string}
        authorizer_type:
          description: 'What the authorizer gets: the whole request (the default), only a token, or a JWT whose claims it returns (request, token, jwt).'
          enum: [request, token, jwt]
          type: string
        batch:
          description: Maximum number of events per call (default 1; at most 10000).
          minimum: 0
          type: integer
        binary_types:
          description: Media types, such as image/* or */*, whose bodies travel in Base64 with gateway rest.
          items: {type: string}
          type: array
        bucket: {description: Name of the bucket source to take events from., type: string}
        bus: {description: Name of the bus source to take events from., type: string}
        changes:
          description: Match only these types of change (created, removed).
          items: {type: string}
          type: array
        cors:
          description: Origins that may send cross-origin requests, or * for all.
          items: {type: string}
          type: array
        cors_credentials: {description: Allow credentials in cross-origin requests., type: boolean}
        cors_expose: {description: Response headers that other origins may read., items: {type: string}, type: array}
        cors_headers: {description: Headers allowed in cross-origin requests., items: {type: string}, type: array}
        cors_max_age_ms:
          description: How long browsers may cache a preflight response (at least 1s; at most 365d).
          minimum: 0
          type: integer
        cors_methods: {description: Methods allowed in cross-origin requests., items: {type: string}, type: array}
        created: {format: date-time, type: string}
        dead_letter:
          description: 'Where failed events go instead of the trigger''s own dead letters: queue/NAME or topic/NAME.'
          type: string
        description: {description: Free-form description., type: string}
        domains:
          description: Host names to serve routes on, instead of under /app/APP.
          items: {type: string}
          type: array
        envelope:
          description: Deliver the document that SNS sends to a queue, or that DynamoDB sends to Kinesis.
          type: boolean
        event_route:
          description: '`route` to report in Lambda events instead of this one, with its path parameters, as METHOD PATH or $default.'
          type: string
        firestore:
          description: Type of `firestore` event to match, and to send in the format google; written matches all changes (written, created, updated, deleted).
          enum: [written, created, updated, deleted]
          type: string
        format:
          description: Event format that the function receives; auto means lambda for the lambda runtime, google for the Functions Framework, and raw otherwise (auto, raw, lambda, cloudevents, google; default auto).
          enum: [auto, raw, lambda, cloudevents, google]
          type: string
        function:
          description: '`function` to call: NAME[:QUALIFIER]. Or connection/NAME, or a source as KIND/NAME.'
          type: string
        gateway:
          description: 'Treat paths, cookies and bodies as this AWS front end does: a REST API, an HTTP API or a function URL (rest, http, url).'
          enum: [rest, http, url]
          type: string
        group:
          description: Consumer group or durable consumer to use; Covey resumes from its position and never deletes it (default a new one).
          type: string
        input: {description: JSON text to send instead of a description of the run., type: string}
        jetstream: {description: '`stream` to take events from, as CONNECTION/STREAM.', type: string}
        jitter_ms: {description: Maximum random delay added to each run (at most 24h)., minimum: 0, type: integer}
        kafka: {description: '`topic` to take events from, as CONNECTION/TOPIC.', type: string}
        last:
          description: '`last` is when a schedule last ran. Only lists have it, and only if the event store responds.'
          format: date-time
          type: string
        max_age_ms:
          description: How long an event is retried after its first attempt, or an asynchronous call after it was accepted; by default 6h, without the time that it waits for its turn (at most 365d).
          minimum: 0
          type: integer
        max_backoff_ms:
          description: Maximum delay before a retry; by default 1h, or 2m if attempts is set (at most 24h).
          minimum: 0
          type: integer
        max_concurrency:
          description: Maximum number of events in progress across the cluster (at most 1000000).
          minimum: 0
          type: integer
        min_backoff_ms:
          description: Minimum delay before a retry (default 10s; at most 24h).
          minimum: 0
          type: integer
        misfire:
          description: What to do with missed runs (once, skip, all; default once).
          enum: [once, skip, all]
          type: string
        name: {type: string}
        next:
          description: '`next` is when a schedule runs next. It is zero if no run is planned.'
          format: date-time
          type: string
        no_overlap: {description: Skip a run while the previous one is still running., type: boolean}
        on_failure: {description: 'Destination for a record of each failed event: KIND/NAME or a URL.', type: string}
        on_success:
          description: 'Destination for a record of each processed event: KIND/NAME or a URL.'
          type: string
        pattern: {description: EventBridge pattern that an event must match.}
        paused: {description: Create the trigger in the paused state., type: boolean}
        payload:
          description: Version of the lambda format; by default 1.0 with gateway rest, and otherwise 2.0 (1.0, 2.0).
          enum: ["1.0", "2.0"]
          type: string
        per_group_burst:
          description: Number of a group's calls that its rate admits at once (at most 1000000).
          minimum: 0
          type: integer
        per_group_max_concurrency:
          description: Maximum number of calls in progress for each group, across the cluster (at most 1000000).
          minimum: 0
          type: integer
        per_group_rate:
          description: Maximum calls per second for each group, across the cluster (at most 1000000).
          type: number
        postgres: {description: Name of the postgres source to take events from., type: string}
        prefix: {description: Match only keys with this prefix., type: string}
        queue: {description: Name of the queue source to take events from., type: string}
        response_body: {description: Body of the static response., type: string}
        response_headers:
          additionalProperties: {type: string}
          description: Headers of the static response.
          type: object
        response_status:
          description: Status of a static response, sent instead of calling a function (at least 200; at most 599).
          minimum: 0
          type: integer
        revision:
          description: '`revision` changes on every update and serves as the ETag.'
          minimum: 0
          type: integer
        route:
          description: 'Requests to serve: [METHOD ]PATH, or $default for all that match no other route.'
          type: string
        schedule:
          description: 'When to run: a cron expression, rate(5 minutes) or at(2026-12-24T18:00:00).'
          type: string
        schema: {description: JSON `schema` that each event must satisfy.}
        start:
          description: 'Where the subscription starts: now, all or an RFC 3339 time (default now).'
          type: string
        static_bucket: {description: '`bucket` to serve files from, as NAME or NAME/PREFIX.', type: string}
        static_dir:
          description: Folder of the function's package to serve files from, instead of calling it.
          type: string
        static_fallback: {description: 'File to serve instead of a 404, for single-page apps.', type: string}
        static_index: {description: File to serve for a folder (default index.html)., type: string}
        static_max_age_ms:
          description: How long clients may cache a file without revalidating it (at least 1s; at most 365d).
          minimum: 0
          type: integer
        stream: {description: Name of the stream source to take events from., type: string}
        streaming:
          description: Forward a Lambda function's output as it arrives, instead of reading it as a JSON response.
          type: boolean
        suffix: {description: Match only keys with this suffix., type: string}
        table: {description: Name of the table source to take events from., type: string}
        topic: {description: Name of the topic source to take events from., type: string}
        updated: {format: date-time, type: string}
        warnings:
          description: '`warnings` is set in the response to a create or update.'
          items: {type: string}
          type: array
        webhook:
          description: Signature scheme of the webhook (github, stripe, slack, hmac).
          enum: [github, stripe, slack, hmac]
          type: string
        webhook_header: {description: Header that carries an hmac signature., type: string}
        webhook_secret:
          description: Environment variables of the function that hold the signing keys.
          items: {type: string}
          type: array
        websocket:
          description: Accept WebSockets, and call the function when one opens, sends a message or closes; a web app serves its own without this.
          type: boolean
        window_ms: {description: How long to wait for a batch to fill (at most 5m)., minimum: 0, type: integer}
        zone: {description: 'Time zone of the schedule, such as Europe/Berlin (default UTC).', type: string}
      required: [app, name, revision, created, updated]
      type: object
    TriggerSpec:
      description: TriggerSpec holds the settings of a trigger. It must name exactly one event source. A zero field selects the default.
      properties:
        adaptive:
          description: Let a window find out how many calls may run, which is the default; with false, maxConcurrency alone decides.
          type: boolean
        async: {description: Apply the settings to the function's asynchronous calls., type: boolean}
        attempts:
          description: Number of attempts before an event is dead-lettered; by default 12, but 3 for timeouts, crashes, jobs and schedules (at most 1000).
          minimum: 0
          type: integer
        attributes: {description: '`pattern` that an event''s attributes must match, as in a filter policy of SNS.'}
        auth:
          description: 'How requests are authorized: private needs a token, public nothing, webhook a signature, and authorizer asks a function (private, public, webhook, authorizer; default private).'
          enum: [private, public, webhook, authorizer]
          type: string
        authorizer:
          description: '`function` that allows or denies each request, as NAME or NAME:ALIAS.'
          type: string
        authorizer_identity:
          description: Where a request must carry credentials, or else it gets 401; each is header:NAME or query:NAME, and the default for a token is header:Authorization.
          items: {type: string}
          type: array
        authorizer_key_check:
          description: '`function` that must accept the API key in the header x-api-key, as a token, before the authorizer is asked.'
          type: string
        authorizer_payload:
          description: Version of the event format that the authorizer gets; by default the same as the payload setting (1.0, 2.0).
          enum: ["1.0", "2.0"]
          type: string
        authorizer_prefix:
          description: First segments of the route's path, to hide from an authorizer that was written without them.
          type: string
        authorizer_scopes:
          description: Accepted scopes; a JWT must have at least one of them.
          items: {type: string}
          type: array
        authorizer_stage: {description: 'Stage that the authorizer sees, as it did on AWS (default $default).', type: string}
        authorizer_type:
          description: 'What the authorizer gets: the whole request (the default), only a token, or a JWT whose claims it returns (request, token, jwt).'
          enum: [request, token, jwt]
          type: string
        batch:
          description: Maximum number of events per call (default 1; at most 10000).
          minimum: 0
          type: integer
        binary_types:
          description: Media types, such as image/* or */*, whose bodies travel in Base64 with gateway rest.
          items: {type: string}
          type: array
        bucket: {description: Name of the bucket source to take events from., type: string}
        bus: {description: Name of the bus source to take events from., type: string}
        changes:
          description: Match only these types of change (created, removed).
          items: {type: string}
          type: array
        cors:
          description: Origins that may send cross-origin requests, or * for all.
          items: {type: string}
          type: array
        cors_credentials: {description: Allow credentials in cross-origin requests., type: boolean}
        cors_expose: {description: Response headers that other origins may read., items: {type: string}, type: array}
        cors_headers: {description: Headers allowed in cross-origin requests., items: {type: string}, type: array}
        cors_max_age_ms:
          description: How long browsers may cache a preflight response (at least 1s; at most 365d).
          minimum: 0
          type: integer
        cors_methods: {description: Methods allowed in cross-origin requests., items: {type: string}, type: array}
        dead_letter:
          description: 'Where failed events go instead of the trigger''s own dead letters: queue/NAME or topic/NAME.'
          type: string
        description: {description: Free-form description., type: string}
        domains:
          description: Host names to serve routes on, instead of under /app/APP.
          items: {type: string}
          type: array
        envelope:
          description: Deliver the document that SNS sends to a queue, or that DynamoDB sends to Kinesis.
          type: boolean
        event_route:
          description: '`route` to report in Lambda events instead of this one, with its path parameters, as METHOD PATH or $default.'
          type: string
        firestore:
          description: Type of `firestore` event to match, and to send in the format google; written matches all changes (written, created, updated, deleted).
          enum: [written, created, updated, deleted]
          type: string
        format:
          description: Event format that the function receives; auto means lambda for the lambda runtime, google for the Functions Framework, and raw otherwise (auto, raw, lambda, cloudevents, google; default auto).
          enum: [auto, raw, lambda, cloudevents, google]
          type: string
        function:
          description: '`function` to call: NAME[:QUALIFIER]. Or connection/NAME, or a source as KIND/NAME.'
          type: string
        gateway:
          description: 'Treat paths, cookies and bodies as this AWS front end does: a REST API, an HTTP API or a function URL (rest, http, url).'
          enum: [rest, http, url]
          type: string
        group:
          description: Consumer group or durable consumer to use; Covey resumes from its position and never deletes it (default a new one).
          type: string
        input: {description: JSON text to send instead of a description of the run., type: string}
        jetstream: {description: '`stream` to take events from, as CONNECTION/STREAM.', type: string}
        jitter_ms: {description: Maximum random delay added to each run (at most 24h)., minimum: 0, type: integer}
        kafka: {description: '`topic` to take events from, as CONNECTION/TOPIC.', type: string}
        max_age_ms:
          description: How long an event is retried after its first attempt, or an asynchronous call after it was accepted; by default 6h, without the time that it waits for its turn (at most 365d).
          minimum: 0
          type: integer
        max_backoff_ms:
          description: Maximum delay before a retry; by default 1h, or 2m if attempts is set (at most 24h).
          minimum: 0
          type: integer
        max_concurrency:
          description: Maximum number of events in progress across the cluster (at most 1000000).
          minimum: 0
          type: integer
        min_backoff_ms:
          description: Minimum delay before a retry (default 10s; at most 24h).
          minimum: 0
          type: integer
        misfire:
          description: What to do with missed runs (once, skip, all; default once).
          enum: [once, skip, all]
          type: string
        no_overlap: {description: Skip a run while the previous one is still running., type: boolean}
        on_failure: {description: 'Destination for a record of each failed event: KIND/NAME or a URL.', type: string}
        on_success:
          description: 'Destination for a record of each processed event: KIND/NAME or a URL.'
          type: string
        pattern: {description: EventBridge pattern that an event must match.}
        paused: {description: Create the trigger in the paused state., type: boolean}
        payload:
          description: Version of the lambda format; by default 1.0 with gateway rest, and otherwise 2.0 (1.0, 2.0).
          enum: ["1.0", "2.0"]
          type: string
        per_group_burst:
          description: Number of a group's calls that its rate admits at once (at most 1000000).
          minimum: 0
          type: integer
        per_group_max_concurrency:
          description: Maximum number of calls in progress for each group, across the cluster (at most 1000000).
          minimum: 0
          type: integer
        per_group_rate:
          description: Maximum calls per second for each group, across the cluster (at most 1000000).
          type: number
        postgres: {description: Name of the postgres source to take events from., type: string}
        prefix: {description: Match only keys with this prefix., type: string}
        queue: {description: Name of the queue source to take events from., type: string}
        response_body: {description: Body of the static response., type: string}
        response_headers:
          additionalProperties: {type: string}
          description: Headers of the static response.
          type: object
        response_status:
          description: Status of a static response, sent instead of calling a function (at least 200; at most 599).
          minimum: 0
          type: integer
        route:
          description: 'Requests to serve: [METHOD ]PATH, or $default for all that match no other route.'
          type: string
        schedule:
          description: 'When to run: a cron expression, rate(5 minutes) or at(2026-12-24T18:00:00).'
          type: string
        schema: {description: JSON `schema` that each event must satisfy.}
        start:
          description: 'Where the subscription starts: now, all or an RFC 3339 time (default now).'
          type: string
        static_bucket: {description: '`bucket` to serve files from, as NAME or NAME/PREFIX.', type: string}
        static_dir:
          description: Folder of the function's package to serve files from, instead of calling it.
          type: string
        static_fallback: {description: 'File to serve instead of a 404, for single-page apps.', type: string}
        static_index: {description: File to serve for a folder (default index.html)., type: string}
        static_max_age_ms:
          description: How long clients may cache a file without revalidating it (at least 1s; at most 365d).
          minimum: 0
          type: integer
        stream: {description: Name of the stream source to take events from., type: string}
        streaming:
          description: Forward a Lambda function's output as it arrives, instead of reading it as a JSON response.
          type: boolean
        suffix: {description: Match only keys with this suffix., type: string}
        table: {description: Name of the table source to take events from., type: string}
        topic: {description: Name of the topic source to take events from., type: string}
        webhook:
          description: Signature scheme of the webhook (github, stripe, slack, hmac).
          enum: [github, stripe, slack, hmac]
          type: string
        webhook_header: {description: Header that carries an hmac signature., type: string}
        webhook_secret:
          description: Environment variables of the function that hold the signing keys.
          items: {type: string}
          type: array
        websocket:
          description: Accept WebSockets, and call the function when one opens, sends a message or closes; a web app serves its own without this.
          type: boolean
        window_ms: {description: How long to wait for a batch to fill (at most 5m)., minimum: 0, type: integer}
        zone: {description: 'Time zone of the schedule, such as Europe/Berlin (default UTC).', type: string}
      type: object
    UpdateRequest:
      description: UpdateRequest is the body of a PATCH on a function. See DeployRequest for its options.
      properties:
        fail_on:
          description: '`fail_on` is a threshold as in AdvisoryPolicy, which applies in addition to the app''s.'
          type: string
        keep_live: {type: boolean}
        no_check: {type: boolean}
        settings:
          additionalProperties: {}
          description: '`settings` is a JSON merge patch (RFC 7396) of the live version''s FunctionSpec.'
          type: object
      required: [settings]
      type: object
    Upload:
      description: Upload is the response to a code upload.
      properties: {digest: {type: string}, size: {type: integer}}
      required: [digest, size]
      type: object
    Usage:
      description: Usage is the metered usage of one invocation.
      properties:
        billed_ms: {type: number}
        cpu_ms: {type: number}
        init_ms: {type: number}
        memory_limit_bytes: {type: integer}
        memory_peak_bytes: {type: integer}
      required: [billed_ms, init_ms, cpu_ms, memory_limit_bytes, memory_peak_bytes]
      type: object
    UsageReport:
      description: UsageReport combines committed usage with the uncommitted usage of live nodes.
      properties:
        missing:
          description: '`missing` lists the nodes that did not respond. Their recent usage is not included.'
          items: {type: string}
          type: array
        rows: {items: {$ref: '#/components/schemas/UsageRow'}, type: array}
      required: [rows]
      type: object
    UsageRow:
      description: UsageRow is one function's usage in one hour.
      properties:
        app: {type: string}
        billed_ms: {minimum: 0, type: integer}
        bytes_in: {minimum: 0, type: integer}
        bytes_out: {minimum: 0, type: integer}
        cold_starts: {minimum: 0, type: integer}
        cpu_ms: {minimum: 0, type: integer}
        errors: {minimum: 0, type: integer}
        function: {type: string}
        hour: {format: date-time, type: string}
        init_ms: {minimum: 0, type: integer}
        invocations: {minimum: 0, type: integer}
        memory_mib_ms:
          description: '`memory_mib_ms` is the memory limit in MiB times the billed milliseconds.'
          minimum: 0
          type: integer
        network_bytes_in:
          description: '`network_bytes_in` and `network_bytes_out` count the payload of outbound connections.'
          minimum: 0
          type: integer
        network_bytes_out:
          description: '`network_bytes_in` and `network_bytes_out` count the payload of outbound connections.'
          minimum: 0
          type: integer
      required:
        - app
        - function
        - hour
        - invocations
        - errors
        - cold_starts
        - billed_ms
        - init_ms
        - cpu_ms
        - memory_mib_ms
        - bytes_in
        - bytes_out
        - network_bytes_in
        - network_bytes_out
      type: object
    Version:
      description: Version is one immutable version of a function.
      properties:
        aliases: {items: {type: string}, type: array}
        app: {type: string}
        created: {format: date-time, type: string}
        function: {type: string}
        spec: {$ref: '#/components/schemas/FunctionSpec'}
        tasks:
          additionalProperties: {$ref: '#/components/schemas/TaskSettings'}
          description: '`tasks` has the version''s tasks by name, each with the settings that its code and `spec` give it.'
          type: object
        version: {minimum: 0, type: integer}
      required: [app, function, version, created, spec]
      type: object
    VotersRequest:
      description: VotersRequest chooses the number of voters.
      properties:
        voters:
          description: '`voters` is 3 or 5. With 0, the size of the cluster decides.'
          minimum: 0
          type: integer
      required: [voters]
      type: object
    Vulnerability:
      description: Vulnerability is an advisory that affects a package.
      properties:
        aliases: {items: {type: string}, type: array}
        ecosystem: {type: string}
        exception:
          $ref: '#/components/schemas/AdvisoryException'
          description: '`exception` is set while the app accepts the vulnerability.'
        fixed:
          description: '`fixed` is the next version without the vulnerability, if one is known.'
          type: string
        id: {type: string}
        package: {type: string}
        path:
          description: '`path` locates the package in the code or, if `provided` is set, in the cluster''s AWSSDK.'
          type: string
        provided:
          description: '`path` locates the package in the code or, if `provided` is set, in the cluster''s AWSSDK.'
          type: boolean
        score:
          description: '`severity` is critical, high, medium, low or unrated. `score` is the CVSS score, if any.'
          type: number
        severity:
          description: '`severity` is critical, high, medium, low or unrated. `score` is the CVSS score, if any.'
          enum: [critical, high, medium, low, unrated]
          type: string
        summary: {type: string}
        uncertain:
          description: '`uncertain` is set if the package''s version is invalid, or its Maven group is a guess.'
          type: boolean
        version: {type: string}
      required: [id, severity, ecosystem, package, version]
      type: object
  securitySchemes:
    signature:
      description: AWS4-HMAC-SHA256 with an access key of this cluster. On Lambda's routes only.
      in: header
      name: Authorization
      type: apiKey
    token:
      description: A token with a scope (read, invoke, deploy, admin), optionally restricted to one app.
      scheme: bearer
      type: http
