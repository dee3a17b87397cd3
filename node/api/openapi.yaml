openapi: 3.1.0
info:
  title: Covey
  version: "1"
  summary: The HTTP API of every node of a Covey cluster.
  description: >-
    Any node serves any request. Errors are problem+json (RFC 9457) with a stable `code`, the
    request ID and `resend`, which says whether the call did not start (`safe`), may have run
    (`if_idempotent`), or would fail the same way again (`no`). Platform errors carry the
    header `X-Covey-Error`, and function errors carry `X-Covey-Function-Error`. Paths with
    empty or dot segments are rejected. A token that arrives in plain HTTP from another machine
    is refused with 403 and the code `tls_required`.
  license:
    name: Apache-2.0
    identifier: Apache-2.0
servers:
  - url: http://127.0.0.1:7070
security:
  - token: []
tags:
  - name: invocation
  - name: functions
  - name: versions
  - name: aliases
  - name: events
  - name: apps
  - name: domains
  - name: cluster
  - name: access
  - name: telemetry
  - name: health
paths:
  /v1/functions/{name}/invocations:
    post:
      operationId: invokeDefault
      summary: Invoke a function in the default app
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Qualifier"
        - $ref: "#/components/parameters/RequestId"
        - $ref: "#/components/parameters/TimeoutMs"
        - $ref: "#/components/parameters/LogTail"
        - $ref: "#/components/parameters/Key"
        - $ref: "#/components/parameters/Resend"
        - $ref: "#/components/parameters/Async"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/CallbackUrl"
        - $ref: "#/components/parameters/Traceparent"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "202":
          description: The call is stored and runs later
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Accepted"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
  /v1/apps/{app}/functions/{name}/invocations:
    post:
      operationId: invoke
      summary: Invoke a function
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Qualifier"
        - $ref: "#/components/parameters/RequestId"
        - $ref: "#/components/parameters/TimeoutMs"
        - $ref: "#/components/parameters/LogTail"
        - $ref: "#/components/parameters/Key"
        - $ref: "#/components/parameters/Resend"
        - $ref: "#/components/parameters/Async"
        - $ref: "#/components/parameters/IdempotencyKey"
        - $ref: "#/components/parameters/CallbackUrl"
        - $ref: "#/components/parameters/Traceparent"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "202":
          description: The call is stored and runs later
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Accepted"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
  /2015-03-31/functions/{name}/invocations:
    post:
      operationId: invokeLambda
      summary: Invoke through the AWS Lambda API
      description: >-
        Accepts a bearer token or an AWS Signature Version 4 (service lambda, any region), in the
        Authorization header or as a presigned URL. As on AWS, an authentication failure returns
        403 with the error name in X-Amzn-ErrorType.
      security:
        - token: []
        - signature: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/LambdaQualifier"
        - $ref: "#/components/parameters/LambdaInvocationType"
        - $ref: "#/components/parameters/LambdaLogType"
        - $ref: "#/components/parameters/LambdaClientContext"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response, or its error if X-Amz-Function-Error is set
          content:
            "*/*":
              schema: {}
        "202":
          description: The call is stored and runs later
        "default": {$ref: "#/components/responses/LambdaError"}
  /2021-11-15/functions/{name}/response-streaming-invocations:
    post:
      operationId: invokeLambdaWithResponseStream
      summary: Invoke through the AWS Lambda API, and stream the response
      security:
        - token: []
        - signature: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/LambdaQualifier"
        - $ref: "#/components/parameters/LambdaLogType"
        - $ref: "#/components/parameters/LambdaClientContext"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: PayloadChunk events, then an InvokeComplete event with the function's error, if any
          content:
            application/vnd.amazon.eventstream:
              schema: {}
        "default": {$ref: "#/components/responses/LambdaError"}
  /2016-08-19/account-settings:
    get:
      operationId: getLambdaAccountSettings
      summary: Show the usage and limits of the caller's app through the AWS Lambda API
      security:
        - token: []
        - signature: []
      tags: [invocation]
      responses:
        "200":
          description: AccountUsage and AccountLimit
          content:
            application/json:
              schema: {}
        "default": {$ref: "#/components/responses/LambdaError"}
  /2016-08-19/account-settings/:
    get:
      operationId: getLambdaAccountSettingsWithSlash
      summary: Show the same at the path that older SDKs use
      security:
        - token: []
        - signature: []
      tags: [invocation]
      responses:
        "200":
          description: AccountUsage and AccountLimit
          content:
            application/json:
              schema: {}
        "default": {$ref: "#/components/responses/LambdaError"}
  /function/{name}:
    get:
      operationId: openFaaSGet
      summary: Invoke through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    post:
      operationId: openFaaSPost
      summary: Invoke through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    put:
      operationId: openFaaSPut
      summary: Invoke through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    patch:
      operationId: openFaaSPatch
      summary: Invoke through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    delete:
      operationId: openFaaSDelete
      summary: Invoke through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    head:
      operationId: openFaaSHead
      summary: Invoke through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    options:
      operationId: openFaaSOptions
      summary: Invoke through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
  /function/{name}/{path}:
    get:
      operationId: openFaaSPathGet
      summary: Invoke through the OpenFaaS API, with a path
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/Path"
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    post:
      operationId: openFaaSPathPost
      summary: Invoke through the OpenFaaS API, with a path
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/Path"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    put:
      operationId: openFaaSPathPut
      summary: Invoke through the OpenFaaS API, with a path
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/Path"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    patch:
      operationId: openFaaSPathPatch
      summary: Invoke through the OpenFaaS API, with a path
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/Path"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    delete:
      operationId: openFaaSPathDelete
      summary: Invoke through the OpenFaaS API, with a path
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/Path"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    head:
      operationId: openFaaSPathHead
      summary: Invoke through the OpenFaaS API, with a path
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/Path"
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
    options:
      operationId: openFaaSPathOptions
      summary: Invoke through the OpenFaaS API, with a path
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/Path"
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "500": {$ref: "#/components/responses/FunctionError"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "504": {$ref: "#/components/responses/Timeout"}
  /async-function/{name}:
    post:
      operationId: openFaaSLater
      summary: Invoke asynchronously through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/CallbackUrl"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "202":
          description: Stored; X-Call-Id identifies the call
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /async-function/{name}/{path}:
    post:
      operationId: openFaaSPathLater
      summary: Invoke asynchronously through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/OpenFaaSName"
        - $ref: "#/components/parameters/Path"
        - $ref: "#/components/parameters/CallbackUrl"
        - $ref: "#/components/parameters/IdempotencyKey"
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "202":
          description: Stored; X-Call-Id identifies the call
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /async-function/{id}:
    delete:
      operationId: openFaaSCancel
      summary: Cancel a call in the default app through the OpenFaaS API
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/InvocationId"
      responses:
        "202":
          description: Canceled, or cancellation requested
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/invocations:
    get:
      operationId: listInvocations
      summary: List asynchronous calls
      description: Lists unfinished calls first, then finished calls since the given time, oldest first.
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/QueryFunction"
        - $ref: "#/components/parameters/QuerySince"
        - $ref: "#/components/parameters/Limit"
        - $ref: "#/components/parameters/QueryJobs"
        - $ref: "#/components/parameters/QueryRunning"
      responses:
        "200":
          description: The calls
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Invocations"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/invocations/{id}:
    get:
      operationId: getInvocation
      summary: Get the status of an asynchronous call
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/InvocationId"
      responses:
        "200":
          description: The call
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Invocation"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
    delete:
      operationId: cancelInvocation
      summary: Cancel an asynchronous call
      description: A waiting call will not run, and a running call is stopped.
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/InvocationId"
      responses:
        "204":
          description: Canceled, or cancellation requested
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/invocations/{id}/result:
    get:
      operationId: getInvocationResult
      summary: Get the result of an asynchronous call
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/InvocationId"
      responses:
        "200":
          description: The function's response
          content:
            "*/*":
              schema: {}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
  /app/{app}/{path}:
    get:
      operationId: routedGet
      summary: Call a function through one of the app's routes
      security: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Path"
      responses:
        "default":
          description: The function's response. The route determines whether a token is required.
          content:
            "*/*":
              schema: {}
    post:
      operationId: routedPost
      summary: Call a function through one of the app's routes
      security: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Path"
      responses:
        "default":
          description: The function's response. The route determines whether a token is required.
          content:
            "*/*":
              schema: {}
    put:
      operationId: routedPut
      summary: Call a function through one of the app's routes
      security: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Path"
      responses:
        "default":
          description: The function's response. The route determines whether a token is required.
          content:
            "*/*":
              schema: {}
    patch:
      operationId: routedPatch
      summary: Call a function through one of the app's routes
      security: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Path"
      responses:
        "default":
          description: The function's response. The route determines whether a token is required.
          content:
            "*/*":
              schema: {}
    delete:
      operationId: routedDelete
      summary: Call a function through one of the app's routes
      security: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Path"
      responses:
        "default":
          description: The function's response. The route determines whether a token is required.
          content:
            "*/*":
              schema: {}
    head:
      operationId: routedHead
      summary: Call a function through one of the app's routes
      security: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Path"
      responses:
        "default":
          description: The function's response. The route determines whether a token is required.
          content:
            "*/*":
              schema: {}
    options:
      operationId: routedOptions
      summary: Call a function through one of the app's routes
      security: []
      tags: [invocation]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Path"
      responses:
        "default":
          description: The function's response. The route determines whether a token is required.
          content:
            "*/*":
              schema: {}
  /v1/domains:
    get:
      operationId: listDomains
      summary: List domains and their certificates
      tags: [domains]
      parameters:
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The domains that the caller may see
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Domain"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/domains/{domain}:
    put:
      operationId: createDomain
      summary: Assign a domain to an app
      tags: [domains]
      parameters:
        - $ref: "#/components/parameters/Domain"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/DomainRequest"}
      responses:
        "200":
          description: The domain
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Domain"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: deleteDomain
      summary: Delete a domain that no route uses, with its certificate
      tags: [domains]
      parameters:
        - $ref: "#/components/parameters/Domain"
      responses:
        "204":
          description: Deleted
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/domains/{domain}/certificate:
    put:
      operationId: importCertificate
      summary: Import a certificate and end ACME renewals
      tags: [domains]
      parameters:
        - $ref: "#/components/parameters/Domain"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/CertificateRequest"}
      responses:
        "200":
          description: The domain
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Domain"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/domains/{domain}/renew:
    post:
      operationId: renewCertificate
      summary: Start an ACME order now
      tags: [domains]
      parameters:
        - $ref: "#/components/parameters/Domain"
      responses:
        "200":
          description: The domain
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Domain"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps:
    get:
      operationId: listApps
      summary: List apps
      tags: [apps]
      parameters:
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The apps that the caller may see
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/App"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}:
    delete:
      operationId: deleteApp
      summary: Delete an app with its functions, triggers, data, limits and tokens
      tags: [apps]
      parameters:
        - $ref: "#/components/parameters/App"
      responses:
        "204":
          description: Deleted
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/limits:
    put:
      operationId: putLimits
      summary: Set the limits of an app
      tags: [apps]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/IfMatch"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Limits"}
      responses:
        "204":
          description: Set
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/functions/{name}/permissions:
    get:
      operationId: suggestPermissions
      summary: Suggest a function's permissions and network list from what it has used
      tags: [functions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/LogSince"
        - $ref: "#/components/parameters/LogLevel"
        - $ref: "#/components/parameters/LogContains"
      responses:
        "200":
          description: The lists
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Suggestion"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/grants:
    get:
      operationId: listGrants
      summary: List the grants that an app has given or received
      tags: [apps]
      parameters:
        - $ref: "#/components/parameters/App"
      responses:
        "200":
          description: The grants
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Grant"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/grants/{to}:
    put:
      operationId: putGrant
      summary: Replace what an app grants another; no permissions revoke the grant
      tags: [apps]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Grantee"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Grant"}
      responses:
        "204":
          description: Set
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/secrets:
    get:
      operationId: listSecrets
      summary: List an app's secrets, without their values
      tags: [apps]
      parameters:
        - $ref: "#/components/parameters/App"
      responses:
        "200":
          description: The secrets
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Secret"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/secrets/{name}:
    put:
      operationId: putSecret
      summary: Set a secret, and replace the instances that use it
      tags: [apps]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Secret"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/SecretValue"}
      responses:
        "204":
          description: Set
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: deleteSecret
      summary: Delete a secret that no version with an alias names
      tags: [apps]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Secret"
      responses:
        "204":
          description: Deleted
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/sealing-key/rotate:
    post:
      operationId: rotateKey
      summary: Replace the key that seals secrets
      tags: [cluster]
      responses:
        "200":
          description: No value uses the old key any more
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Rotation"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/advisories:
    get:
      operationId: getAdvisories
      summary: Describe the advisory data
      tags: [functions]
      responses:
        "200":
          description: The data of each ecosystem
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/AdvisoryData"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
    patch:
      operationId: importAdvisories
      summary: Replace the advisories of some ecosystems, and rescan aliased versions
      description: The digests name indexes that `covey advisories import` builds and uploads to /v1/code.
      tags: [functions]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/AdvisoryImport"}
      responses:
        "200":
          description: The data of each ecosystem
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/AdvisoryData"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/aws-sdk:
    get:
      operationId: getAWSSDK
      summary: Describe the AWS SDKs that nodes provide to functions
      tags: [functions]
      responses:
        "200":
          description: The SDKs; an empty object if there are none
          content:
            application/json:
              schema: {$ref: "#/components/schemas/AWSSDK"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
    put:
      operationId: putAWSSDK
      summary: Replace the AWS SDKs, or remove them with an empty object
      tags: [functions]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/AWSSDK"}
      responses:
        "204":
          description: Set
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/network:
    get:
      operationId: getNetworkRules
      summary: Get the network rules for all apps
      tags: [apps]
      responses:
        "200":
          description: The rules
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NetworkRules"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "503": {$ref: "#/components/responses/Unavailable"}
    put:
      operationId: putNetworkRules
      summary: Replace the network rules for all apps
      tags: [apps]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/NetworkRules"}
      responses:
        "204":
          description: Set
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/logs:
    get:
      operationId: appLogs
      summary: Read or follow the logs of an app
      tags: [telemetry]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/LogRequest"
        - $ref: "#/components/parameters/LogSince"
        - $ref: "#/components/parameters/LogLevel"
        - $ref: "#/components/parameters/LogContains"
        - $ref: "#/components/parameters/LogTailLines"
        - $ref: "#/components/parameters/LogFollow"
      responses:
        "200":
          description: Newline-delimited JSON. Lines in the "platform" stream name nodes whose logs may be missing.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/LogLine"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/functions:
    get:
      operationId: listAllFunctions
      summary: List the functions of all apps
      tags: [functions]
      parameters:
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The functions that the caller may see
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Function"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/functions:
    get:
      operationId: listFunctions
      summary: List the functions of an app
      tags: [functions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The functions
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Function"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/functions/{name}:
    put:
      operationId: deploy
      summary: Deploy a new version
      tags: [functions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/RequestId"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/DeployRequest"}
      responses:
        "201":
          description: The new version
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Deployed"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "422":
          description: The version failed to start (check_failed), has known vulnerabilities (vulnerable), or no node can run it (no_node). Nothing changed.
          content:
            application/problem+json:
              schema: {$ref: "#/components/schemas/Problem"}
        "503": {$ref: "#/components/responses/Unavailable"}
    patch:
      operationId: updateFunction
      summary: Deploy the live version's code with changed settings
      tags: [functions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/RequestId"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/UpdateRequest"}
      responses:
        "201":
          description: The new version
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Deployed"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "422":
          description: The version failed to start (check_failed), has known vulnerabilities (vulnerable), or no node can run it (no_node). Nothing changed.
          content:
            application/problem+json:
              schema: {$ref: "#/components/schemas/Problem"}
        "503": {$ref: "#/components/responses/Unavailable"}
    get:
      operationId: describeFunction
      summary: Describe a function
      tags: [functions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The function
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Function"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
    delete:
      operationId: deleteFunction
      summary: Delete a function with its versions and aliases
      tags: [functions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/WithTriggers"
      responses:
        "204":
          description: Removed
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/functions/{name}/versions:
    get:
      operationId: listVersions
      summary: List versions
      tags: [versions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The versions, oldest first
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Version"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/functions/{name}/versions/{version}:
    get:
      operationId: getVersion
      summary: Show a version
      tags: [versions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/VersionNumber"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The version
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Version"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
    delete:
      operationId: deleteVersion
      summary: Delete a version that no alias points to
      tags: [versions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/VersionNumber"
      responses:
        "204":
          description: Removed
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/functions/{name}/versions/{version}/code:
    get:
      operationId: downloadCode
      summary: Download a version's code
      tags: [versions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/VersionNumber"
        - $ref: "#/components/parameters/Arch"
      responses:
        "200":
          description: A zip or, for the runtime go, an executable
          content:
            application/octet-stream:
              schema: {}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/functions/{name}/versions/{version}/sbom:
    get:
      operationId: getSBOM
      summary: List a version's packages
      tags: [versions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/VersionNumber"
      responses:
        "200":
          description: A CycloneDX 1.6 document
          content:
            application/json:
              schema: {type: object}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/functions/{name}/versions/{version}/vulnerabilities:
    get:
      operationId: scanVersion
      summary: Match a version's packages against the advisories
      tags: [versions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/VersionNumber"
      responses:
        "200":
          description: The result
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Scan"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/functions/{name}/versions/{version}/warm:
    post:
      operationId: warmVersion
      summary: Start instances of a version ahead of traffic
      description: >-
        Returns the current progress immediately. Poll with the nodes from the response until it
        reports ready or failed.
      tags: [versions]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/VersionNumber"
        - $ref: "#/components/parameters/Consistent"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/WarmRequest"}
      responses:
        "200":
          description: The progress of the warm-up
          content:
            application/json:
              schema: {$ref: "#/components/schemas/WarmReport"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/functions/{name}/aliases:
    get:
      operationId: listAliases
      summary: List aliases
      tags: [aliases]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The aliases by name
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Alias"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/apps/{app}/functions/{name}/aliases/{alias}:
    get:
      operationId: getAlias
      summary: Show an alias
      tags: [aliases]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/AliasName"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The alias
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Alias"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
    put:
      operationId: putAlias
      summary: Create or move an alias
      tags: [aliases]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/AliasName"
        - $ref: "#/components/parameters/IfMatch"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/AliasChange"}
      responses:
        "200":
          description: The alias
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Alias"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "412": {$ref: "#/components/responses/Precondition"}
    delete:
      operationId: deleteAlias
      summary: Delete an alias
      tags: [aliases]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/AliasName"
      responses:
        "204":
          description: Removed
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/functions/{name}/rollback:
    post:
      operationId: rollback
      summary: Move an alias back to the version that it had before
      tags: [aliases]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/RollbackRequest"}
      responses:
        "200":
          description: The alias
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Alias"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
        "412": {$ref: "#/components/responses/Precondition"}
  /v1/apps/{app}/functions/{name}/logs:
    get:
      operationId: functionLogs
      summary: Read or follow the logs of a function
      tags: [telemetry]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Name"
        - $ref: "#/components/parameters/LogRequest"
        - $ref: "#/components/parameters/LogSince"
        - $ref: "#/components/parameters/LogLevel"
        - $ref: "#/components/parameters/LogContains"
        - $ref: "#/components/parameters/LogTailLines"
        - $ref: "#/components/parameters/LogFollow"
      responses:
        "200":
          description: Newline-delimited JSON. Lines in the "platform" stream name nodes whose logs may be missing.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/LogLine"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/sources:
    get:
      operationId: listAllSources
      summary: List the sources of all apps
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/QueryKind"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The sources that the caller may see
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Source"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/sources:
    get:
      operationId: listSources
      summary: List the sources of an app
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/QueryKind"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The sources
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Source"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/sources/{kind}/{source}:
    get:
      operationId: getSource
      summary: Describe a source
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/SourceKind"
        - $ref: "#/components/parameters/SourceName"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The source
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Source"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
    put:
      operationId: putSource
      summary: Create a source or replace its settings
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/SourceKind"
        - $ref: "#/components/parameters/SourceName"
        - $ref: "#/components/parameters/IfMatch"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/SourceSpec"}
      responses:
        "200":
          description: The source
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Source"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: deleteSource
      summary: Delete a source and its data
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/SourceKind"
        - $ref: "#/components/parameters/SourceName"
        - $ref: "#/components/parameters/WithTriggers"
      responses:
        "204":
          description: Deleted
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/connections:
    get:
      operationId: listConnections
      summary: List an app's connections, with their lag and errors
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The connections
          content:
            application/json:
              schema: {type: object, required: [items], properties: {items: {type: array, items: {$ref: "#/components/schemas/Connection"}}}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/connections/{connection}:
    put:
      operationId: putConnection
      summary: Test a server, and create or replace the connection to it
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/ConnectionName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/ConnectionSpec"}
      responses:
        "204":
          description: Stored
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: deleteConnection
      summary: Delete a connection that nothing uses
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/ConnectionName"
      responses:
        "204":
          description: Deleted
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/endpoints:
    get:
      operationId: listEndpoints
      summary: List an app's endpoints
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The endpoints
          content:
            application/json:
              schema: {type: object, required: [items], properties: {items: {type: array, items: {$ref: "#/components/schemas/Endpoint"}}}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/endpoints/{endpoint}:
    get:
      operationId: getEndpoint
      summary: Describe an endpoint, without its credentials
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/EndpointName"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The endpoint
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Endpoint"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
    put:
      operationId: putEndpoint
      summary: Create or replace an endpoint
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/EndpointName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/EndpointSpec"}
      responses:
        "200":
          description: The endpoint
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Endpoint"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: deleteEndpoint
      summary: Delete an endpoint that no trigger uses
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/EndpointName"
      responses:
        "204":
          description: Deleted
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/endpoints/{endpoint}/test:
    post:
      operationId: testEndpoint
      summary: Send one event to an endpoint, without retries
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/EndpointName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/EndpointTest"}
      responses:
        "200":
          description: The outcome
          content:
            application/json:
              schema: {$ref: "#/components/schemas/EndpointTestResult"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/triggers:
    get:
      operationId: listAllTriggers
      summary: List the triggers of all apps
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/QueryFunction"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The triggers that the caller may see
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Trigger"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/triggers:
    get:
      operationId: listTriggers
      summary: List the triggers of an app
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/QueryFunction"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The triggers
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Trigger"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/apps/{app}/triggers/{trigger}:
    get:
      operationId: getTrigger
      summary: Describe a trigger
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/TriggerName"
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The trigger
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Trigger"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
    put:
      operationId: putTrigger
      summary: Create or replace a trigger
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/TriggerName"
        - $ref: "#/components/parameters/IfMatch"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/TriggerSpec"}
      responses:
        "200":
          description: The trigger
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Trigger"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: deleteTrigger
      summary: Delete a trigger and its backlog
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/TriggerName"
        - $ref: "#/components/parameters/IfMatch"
      responses:
        "204":
          description: Deleted
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/triggers/{trigger}/switch:
    post:
      operationId: switchTrigger
      summary: Turn a trigger on or off
      description: A disabled trigger loses no events. They are queued until it is enabled again.
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/TriggerName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Switch"}
      responses:
        "200":
          description: The trigger
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Trigger"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/sources/{kind}/{source}/events:
    get:
      operationId: readEvents
      summary: Read the records of a source
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/SourceKind"
        - $ref: "#/components/parameters/SourceName"
        - $ref: "#/components/parameters/FromPosition"
        - $ref: "#/components/parameters/QuerySince"
        - $ref: "#/components/parameters/ListMax"
        - $ref: "#/components/parameters/WaitTime"
      responses:
        "200":
          description: Records in order
          content:
            application/json:
              schema: {$ref: "#/components/schemas/StreamRecords"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
    post:
      operationId: publishEvent
      summary: Publish an event, or send a message to a queue
      description: >-
        The body is the payload, or a CloudEvent in binary, structured or batch mode.
        X-Covey-Attribute-NAME headers become attributes. Requests with the same ID are
        deduplicated for ten minutes.
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/SourceKind"
        - $ref: "#/components/parameters/SourceName"
        - $ref: "#/components/parameters/Delay"
        - $ref: "#/components/parameters/Key"
        - $ref: "#/components/parameters/RequestId"
        - $ref: "#/components/parameters/Traceparent"
      requestBody:
        required: true
        content:
          "*/*":
            schema: {}
      responses:
        "202":
          description: Durable on a majority of voters
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Published"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/sources/{kind}/{source}/events/batch:
    post:
      operationId: publishEvents
      summary: Publish several events atomically
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/SourceKind"
        - $ref: "#/components/parameters/SourceName"
        - $ref: "#/components/parameters/RequestId"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/PublishRequest"}
      responses:
        "202":
          description: Durable on a majority of voters
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Published"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/sources/{kind}/{source}/receive:
    post:
      operationId: receive
      summary: Receive messages from a queue
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/SourceKind"
        - $ref: "#/components/parameters/SourceName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/ReceiveRequest"}
      responses:
        "200":
          description: The leased messages
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Received"}}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/sources/{kind}/{source}/settle:
    post:
      operationId: settle
      summary: Settle received messages
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/SourceKind"
        - $ref: "#/components/parameters/SourceName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/SettleRequest"}
      responses:
        "204":
          description: Settled
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "429": {$ref: "#/components/responses/Busy"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/tables/{table}/items:
    get:
      operationId: listItems
      summary: List a table's items in key order
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Table"
        - $ref: "#/components/parameters/KeyPrefix"
        - $ref: "#/components/parameters/AfterKey"
        - $ref: "#/components/parameters/ListMax"
      responses:
        "200":
          description: Items in the order of their keys
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Items"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/tables/{table}/items/{key}:
    get:
      operationId: getItem
      summary: Get the value of an item; its revision is the ETag
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Table"
        - $ref: "#/components/parameters/ItemKey"
      responses:
        "200":
          description: The value
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
    put:
      operationId: putItem
      summary: Write an item; If-Match requires a revision, and If-None-Match with * requires a new key
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Table"
        - $ref: "#/components/parameters/ItemKey"
        - $ref: "#/components/parameters/ItemTTL"
      requestBody:
        required: true
        content:
          application/octet-stream:
            schema: {type: string, format: binary}
      responses:
        "200":
          description: The item is durable
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Revision"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "412": {$ref: "#/components/responses/Precondition"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
    delete:
      operationId: deleteItem
      summary: Delete an item; If-Match requires a revision
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Table"
        - $ref: "#/components/parameters/ItemKey"
      responses:
        "204": {description: Deleted}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "412": {$ref: "#/components/responses/Precondition"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/backlog:
    get:
      operationId: backlog
      summary: Get the sizes of an app's queues and streams
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
      responses:
        "200":
          description: The backlog
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Backlog"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/backlog/{waiting}/{queue}:
    get:
      operationId: browse
      summary: Browse messages without receiving them
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/WaitingKind"
        - $ref: "#/components/parameters/WaitingName"
        - $ref: "#/components/parameters/DeadLetters"
        - $ref: "#/components/parameters/AfterSeq"
        - $ref: "#/components/parameters/ListMax"
      responses:
        "200":
          description: Messages in order
          content:
            application/json:
              schema: {$ref: "#/components/schemas/StoredEvents"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/backlog/{waiting}/{queue}/purge:
    post:
      operationId: purge
      summary: Delete messages that are not in flight
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/WaitingKind"
        - $ref: "#/components/parameters/WaitingName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Selection"}
      responses:
        "200":
          description: The number of messages affected
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Moved"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/backlog/{waiting}/{queue}/redrive:
    post:
      operationId: redrive
      summary: Redrive dead letters
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/WaitingKind"
        - $ref: "#/components/parameters/WaitingName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Selection"}
      responses:
        "200":
          description: The number of messages affected
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Moved"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/triggers/{trigger}/replay:
    post:
      operationId: replay
      summary: Replay a source's retained events to a trigger
      tags: [events]
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/TriggerName"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/ReplayRequest"}
      responses:
        "204":
          description: The replay has started
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/platforms:
    get:
      operationId: listPlatforms
      summary: List the platforms that code must be built for
      tags: [functions]
      parameters:
        - $ref: "#/components/parameters/NodeLabel"
      responses:
        "200":
          description: The platforms, the most common first
          content:
            application/json:
              schema:
                type: object
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Platform"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/code:
    post:
      operationId: uploadCode
      summary: Upload code
      tags: [functions]
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "201":
          description: Stored durably
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Upload"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/layers/{digest}:
    put:
      parameters:
        - $ref: "#/components/parameters/App"
        - $ref: "#/components/parameters/Digest"
      operationId: uploadLayer
      summary: Upload a layer or the configuration of an image
      description: The body may have 4 GiB and must match the digest. Unless a version uses it within an hour, it expires.
      tags: [functions]
      requestBody:
        content:
          "*/*":
            schema: {}
      responses:
        "201":
          description: Stored durably
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Upload"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "413": {$ref: "#/components/responses/TooLarge"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/apps/{app}/missing-layers:
    post:
      parameters:
        - $ref: "#/components/parameters/App"
      operationId: missingLayers
      summary: Find the layers that an app has neither uploaded nor deployed
      tags: [functions]
      requestBody:
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Digests"}
      responses:
        "200":
          description: The digests to upload, whether or not another app has them
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Digests"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/status:
    get:
      operationId: status
      summary: Show the cluster as this node sees it
      tags: [cluster]
      responses:
        "200":
          description: The status
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Status"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/diagnosis:
    get:
      operationId: diagnose
      summary: Check every node's ports, clock, disk and sandbox
      tags: [cluster]
      responses:
        "200":
          description: The findings
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Finding"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/nodes:
    get:
      operationId: listNodes
      summary: List nodes
      tags: [cluster]
      responses:
        "200":
          description: The nodes
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/NodeStatus"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/nodes/{node}/drain:
    post:
      operationId: drainNode
      summary: Start or stop draining a node
      tags: [cluster]
      parameters:
        - $ref: "#/components/parameters/Node"
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/DrainRequest"}
      responses:
        "204":
          description: Done
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/nodes/{node}:
    delete:
      operationId: removeNode
      summary: Remove a node and retire its ID
      tags: [cluster]
      parameters:
        - $ref: "#/components/parameters/Node"
      responses:
        "204":
          description: Removed
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/tokens:
    get:
      operationId: listTokens
      summary: List tokens
      tags: [access]
      parameters:
        - $ref: "#/components/parameters/Consistent"
      responses:
        "200":
          description: The tokens, without secrets
          content:
            application/json:
              schema:
                type: object
                required: [items]
                properties:
                  items: {type: array, items: {$ref: "#/components/schemas/Token"}}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
    post:
      operationId: createToken
      summary: Create an API token or an access key
      tags: [access]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/TokenRequest"}
      responses:
        "201":
          description: The token and its secret, which is shown only once
          content:
            application/json:
              schema: {$ref: "#/components/schemas/NewToken"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/tokens/{token}:
    delete:
      operationId: revokeToken
      summary: Revoke a token
      tags: [access]
      parameters:
        - $ref: "#/components/parameters/TokenId"
      responses:
        "204":
          description: Revoked
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/join-tokens:
    post:
      operationId: createJoinToken
      summary: Create a join token
      tags: [access]
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/JoinTokenRequest"}
      responses:
        "201":
          description: The join token
          content:
            application/json:
              schema: {$ref: "#/components/schemas/JoinToken"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
        "409": {$ref: "#/components/responses/Conflict"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /console:
    get:
      operationId: console
      summary: Go to this node's web console
      tags: [telemetry]
      security: []
      responses:
        "303":
          description: The console's address
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/console/links:
    post:
      operationId: createConsoleLink
      summary: Create a link that signs one browser in to this node's console, with the caller's token
      tags: [telemetry]
      responses:
        "201":
          description: The link
          content:
            application/json:
              schema: {$ref: "#/components/schemas/ConsoleLink"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/history:
    get:
      operationId: history
      summary: Show calls, errors and latencies, by default of the last hour
      tags: [telemetry]
      parameters:
        - $ref: "#/components/parameters/QueryApp"
        - $ref: "#/components/parameters/QueryFunction"
        - $ref: "#/components/parameters/QuerySince"
        - $ref: "#/components/parameters/HistoryStep"
        - $ref: "#/components/parameters/HistoryTotal"
      responses:
        "200":
          description: The history of the nodes that responded
          content:
            application/json:
              schema: {$ref: "#/components/schemas/History"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/usage:
    get:
      operationId: usage
      summary: Show metered usage
      tags: [telemetry]
      parameters:
        - $ref: "#/components/parameters/QueryApp"
        - $ref: "#/components/parameters/QueryFunction"
        - $ref: "#/components/parameters/QuerySince"
        - $ref: "#/components/parameters/QueryUntil"
      responses:
        "200":
          description: The usage
          content:
            application/json:
              schema: {$ref: "#/components/schemas/UsageReport"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/audit:
    get:
      operationId: audit
      summary: Read the audit log, newest first
      description: A token that is limited to an app sees only the records of that app.
      tags: [telemetry]
      parameters:
        - $ref: "#/components/parameters/QueryApp"
        - $ref: "#/components/parameters/AuditActor"
        - $ref: "#/components/parameters/AuditObject"
        - $ref: "#/components/parameters/AuditOutcome"
        - $ref: "#/components/parameters/AuditBefore"
        - $ref: "#/components/parameters/QuerySince"
        - $ref: "#/components/parameters/QueryUntil"
        - $ref: "#/components/parameters/Limit"
      responses:
        "200":
          description: One page of records
          content:
            application/json:
              schema: {$ref: "#/components/schemas/AuditRecords"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/top:
    get:
      operationId: top
      summary: Watch the traffic of the cluster
      description: >-
        The responding node polls all nodes after each interval and reports the changes. Latencies
        are quantiles of logarithmic buckets, accurate to one sixteenth.
      tags: [telemetry]
      parameters:
        - $ref: "#/components/parameters/TopInterval"
        - $ref: "#/components/parameters/TopCount"
      responses:
        "200":
          description: One line of JSON per interval. Empty lines are keepalives.
          content:
            application/x-ndjson:
              schema: {$ref: "#/components/schemas/Top"}
        "400": {$ref: "#/components/responses/BadRequest"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/explain/{request}:
    get:
      operationId: explain
      summary: Explain the path and outcome of a request
      tags: [telemetry]
      parameters:
        - $ref: "#/components/parameters/QueryApp"
        - $ref: "#/components/parameters/RequestPath"
      responses:
        "200":
          description: The record
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Record"}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "404": {$ref: "#/components/responses/NotFound"}
  /v1/backup:
    get:
      operationId: backup
      summary: Take a backup of state and code at one index
      tags: [cluster]
      parameters:
        - $ref: "#/components/parameters/Recipient"
      responses:
        "200":
          description: The backup. Without a recipient, the header Covey-Warning says what a restore would lose.
          content:
            "*/*":
              schema: {}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
        "503": {$ref: "#/components/responses/Unavailable"}
  /v1/openapi.yaml:
    get:
      operationId: openAPI
      summary: Get this document
      tags: [cluster]
      responses:
        "200":
          description: This document
          content:
            application/yaml: {}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /metrics:
    get:
      operationId: metrics
      summary: Get metrics in Prometheus's format
      tags: [cluster]
      responses:
        "200":
          description: The metrics
          content:
            text/plain: {}
        "401": {$ref: "#/components/responses/Unauthenticated"}
        "403": {$ref: "#/components/responses/Denied"}
  /v1/ca:
    get:
      operationId: getCA
      summary: Get the certificate of the cluster's CA
      description: Its SHA-256 is the last 64 characters of an API token.
      tags: [access]
      security: []
      responses:
        "200":
          description: The certificate
          content:
            application/x-pem-file: {}
  /livez:
    get:
      operationId: livez
      summary: Check liveness
      tags: [health]
      security: []
      responses:
        "200":
          description: The process is alive
          content:
            text/plain: {}
  /readyz:
    get:
      operationId: readyz
      summary: Check readiness
      tags: [health]
      security: []
      parameters:
        - $ref: "#/components/parameters/Verbose"
      responses:
        "200":
          description: The node is ready
          content:
            text/plain: {}
        "503": {$ref: "#/components/responses/NotReady"}
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: A token with a scope (read, invoke, deploy, admin), optionally restricted to one app.
    signature:
      type: apiKey
      name: Authorization
      in: header
      description: AWS4-HMAC-SHA256 with an access key of this cluster. On Lambda's routes only.
  parameters:
    Digest:
      name: digest
      in: path
      required: true
      description: "sha256: and the digest in hexadecimal."
      schema: {type: string}
    Arch:
      name: arch
      in: query
      description: Selects one of several artifacts. The default is the first.
      schema: {type: string}
    NodeLabel:
      name: label
      in: query
      description: Counts only the nodes with these labels, each as NAME=VALUE.
      schema: {type: array, items: {type: string}}
    App:
      name: app
      in: path
      required: true
      description: The app.
      schema: {type: string}
    Secret:
      name: name
      in: path
      required: true
      description: Write a slash in the name as %2F.
      schema: {type: string}
    Recipient:
      name: recipient
      in: query
      description: The age public keys to which the sealing key is encrypted.
      schema: {type: array, items: {type: string}}
    LogLevel:
      name: level
      in: query
      description: The lowest level to include. Lines without one count as info.
      schema: {type: string, enum: [debug, info, warn, error]}
    LogContains:
      name: contains
      in: query
      description: Text that a line must contain, in any case.
      schema: {type: string}
    HistoryTotal:
      name: total
      in: query
      description: Merges all versions.
      schema: {type: boolean}
    HistoryStep:
      name: step
      in: query
      description: The length of a row in whole minutes, such as 5m. Without it, each version has one row.
      schema: {type: string}
    Grantee:
      name: to
      in: path
      required: true
      schema: {type: string}
    Name:
      name: name
      in: path
      required: true
      description: The function. Lambda's route also takes NAME:QUALIFIER, APP%2FNAME and an ARN.
      schema: {type: string}
    Domain:
      name: domain
      in: path
      required: true
      description: A host name in lowercase ASCII.
      schema: {type: string}
    OpenFaaSName:
      name: name
      in: path
      required: true
      description: The function, NAME or NAME.APP.
      schema: {type: string}
    Path:
      name: path
      in: path
      required: true
      description: Passed to the function as the attribute http-path, still encoded. A web app gets it as its request path.
      schema: {type: string}
    InvocationId:
      name: id
      in: path
      required: true
      schema: {type: string}
    VersionNumber:
      name: version
      in: path
      required: true
      description: The number of a version.
      schema: {type: integer, minimum: 1}
    AliasName:
      name: alias
      in: path
      required: true
      description: The alias.
      schema: {type: string}
    Node:
      name: node
      in: path
      required: true
      description: A node's ID or unique name.
      schema: {type: string}
    TokenId:
      name: token
      in: path
      required: true
      description: The id of a token.
      schema: {type: string}
    RequestPath:
      name: request
      in: path
      required: true
      description: A request id.
      schema: {type: string}
    Qualifier:
      name: qualifier
      in: query
      description: A version number, an alias or $LATEST; default is the alias live.
      schema: {type: string}
    Consistent:
      name: consistent
      in: query
      description: If true, the read includes every acknowledged write. Requires a quorum.
      schema: {type: boolean}
    RequestId:
      name: X-Covey-Request-Id
      in: header
      description: The request ID, which retries must reuse. The node generates one if it is missing.
      schema: {type: string, pattern: "^[A-Za-z0-9._-]{1,64}$"}
    TimeoutMs:
      name: X-Covey-Timeout-Ms
      in: header
      description: How long the caller waits.
      schema: {type: integer, minimum: 1}
    LogTail:
      name: X-Covey-Log
      in: header
      description: Set to tail to receive the tail of the call's log in the same response header, in base64.
      schema: {type: string, enum: [tail]}
    Key:
      name: X-Covey-Key
      in: header
      description: >-
        Calls with the same key get the same version of a weighted alias and, if the function wants affinity, the same
        node.
      schema: {type: string}
    Async:
      name: X-Covey-Async
      in: header
      description: >-
        Stores the call to run later and returns 202 with its ID. Equivalent to the query
        parameter async=true.
      schema: {type: string, enum: ["true"]}
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      description: Deduplicates asynchronous calls with the same key for ten minutes.
      schema: {type: string}
    CallbackUrl:
      name: X-Callback-Url
      in: header
      description: >-
        A URL that receives the result of an asynchronous call by POST. Non-public addresses must
        be allowed on the nodes.
      schema: {type: string, format: uri}
    Limit:
      name: limit
      in: query
      description: The maximum number of results.
      schema: {type: integer, minimum: 1, maximum: 1000, default: 100}
    Resend:
      name: X-Covey-Resend
      in: header
      description: Set to unknown if the call may already have run. It then runs only if the function is idempotent.
      schema: {type: string, enum: [unknown]}
    Traceparent:
      name: traceparent
      in: header
      description: W3C trace context, passed on.
      schema: {type: string}
    IfMatch:
      name: If-Match
      in: header
      description: The ETag that the resource must have.
      schema: {type: string}
    LambdaQualifier:
      name: Qualifier
      in: query
      description: A version number or an alias.
      schema: {type: string}
    LambdaInvocationType:
      name: X-Amz-Invocation-Type
      in: header
      description: DryRun returns 204. Event returns 202 once the call is stored.
      schema: {type: string, enum: [RequestResponse, DryRun, Event]}
    LambdaLogType:
      name: X-Amz-Log-Type
      in: header
      description: Tail asks for X-Amz-Log-Result.
      schema: {type: string, enum: [None, Tail]}
    LambdaClientContext:
      name: X-Amz-Client-Context
      in: header
      description: JSON in base64, passed to the function.
      schema: {type: string, maxLength: 3583}
    LogRequest:
      name: request
      in: query
      description: Only lines from this request.
      schema: {type: string}
    LogSince:
      name: since
      in: query
      description: An RFC 3339 time, or a duration back from now such as 10m.
      schema: {type: string}
    LogTailLines:
      name: tail
      in: query
      description: Only this many of the newest lines.
      schema: {type: integer, minimum: 0}
    LogFollow:
      name: follow
      in: query
      description: Stream new lines. Empty lines are keepalives.
      schema: {type: boolean}
    QueryApp:
      name: app
      in: query
      description: Only this app.
      schema: {type: string}
    QueryFunction:
      name: function
      in: query
      description: Only this function.
      schema: {type: string}
    QueryJobs:
      name: jobs
      in: query
      description: List only jobs.
      schema: {type: boolean}
    QueryRunning:
      name: running
      in: query
      description: List only calls that are running.
      schema: {type: boolean}
    QuerySince:
      name: since
      in: query
      description: An RFC 3339 time, or a duration back from now.
      schema: {type: string}
    AuditActor:
      name: actor
      in: query
      description: A token's id or description, a function's APP/NAME, or anonymous.
      schema: {type: string}
    AuditObject:
      name: object
      in: query
      description: KIND or KIND/NAME.
      schema: {type: string}
    AuditOutcome:
      name: outcome
      in: query
      schema: {type: string, enum: [ok, refused, denied, failed]}
    AuditBefore:
      name: before
      in: query
      description: The last sequence number of the previous page.
      schema: {type: integer}
    TopInterval:
      name: interval
      in: query
      description: The time between two reports, from 100ms to 1m.
      schema: {type: string, default: 1s}
    TopCount:
      name: count
      in: query
      description: The number of reports; 0 streams until the client disconnects.
      schema: {type: integer, minimum: 0, default: 0}
    QueryUntil:
      name: until
      in: query
      description: An RFC 3339 time, or a duration back from now.
      schema: {type: string}
    Verbose:
      name: verbose
      in: query
      description: List the checks.
      schema: {type: string}
    SourceKind:
      name: kind
      in: path
      required: true
      description: The kind of source.
      schema: {type: string, enum: [queue, topic, bus, stream, bucket, table, postgres]}
    ConnectionName:
      name: connection
      in: path
      required: true
      description: The connection.
      schema: {type: string}
    EndpointName:
      name: endpoint
      in: path
      required: true
      description: The endpoint.
      schema: {type: string}
    SourceName:
      name: source
      in: path
      required: true
      description: The source.
      schema: {type: string}
    TriggerName:
      name: trigger
      in: path
      required: true
      description: The trigger.
      schema: {type: string}
    QueryKind:
      name: kind
      in: query
      description: Only sources of this kind.
      schema: {type: string}
    WithTriggers:
      name: triggers
      in: query
      description: If true, also deletes dependent triggers. Otherwise they block the deletion.
      schema: {type: boolean}
    WaitingKind:
      name: waiting
      in: path
      required: true
      description: The kind of queue, such as a trigger's, a function's asynchronous calls or its outgoing deliveries.
      schema: {type: string, enum: [queue, trigger, async, send]}
    WaitingName:
      name: queue
      in: path
      required: true
      description: The queue, trigger or function.
      schema: {type: string}
    Delay:
      name: delay
      in: query
      description: How long to delay a queue message, such as 30s.
      schema: {type: string}
    FromPosition:
      name: from
      in: query
      description: The position to begin at; default is the oldest record.
      schema: {type: integer}
    WaitTime:
      name: wait
      in: query
      description: How long to wait for a first record, such as 20s; at most 30s.
      schema: {type: string}
    ListMax:
      name: max
      in: query
      description: The maximum number of results; default 100.
      schema: {type: integer}
    AfterSeq:
      name: after
      in: query
      description: Only messages after this sequence number.
      schema: {type: integer}
    Table:
      name: table
      in: path
      required: true
      schema: {type: string}
    ItemKey:
      name: key
      in: path
      required: true
      description: Up to 1024 bytes of UTF-8, which may include slashes.
      schema: {type: string, maxLength: 1024}
    ItemTTL:
      name: ttl
      in: query
      description: The item's lifetime, such as 10m; 0 means no expiry. Defaults to the table's TTL.
      schema: {type: string}
    KeyPrefix:
      name: prefix
      in: query
      description: Only keys with this prefix.
      schema: {type: string}
    AfterKey:
      name: after
      in: query
      description: Only keys that sort after this one.
      schema: {type: string}
    DeadLetters:
      name: dead
      in: query
      description: True lists the dead letters instead.
      schema: {type: boolean}
  responses:
    BadRequest:
      description: The request is invalid.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    Unauthenticated:
      description: There is no valid token.
      headers:
        WWW-Authenticate: {schema: {type: string}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    Denied:
      description: The token lacks permission, or an app limit was exceeded.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    NotFound:
      description: The resource does not exist.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    Conflict:
      description: The request conflicts with the current state.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    Precondition:
      description: The resource was modified concurrently.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    TooLarge:
      description: The body is too large.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    Busy:
      description: No capacity; the call did not start.
      headers:
        Retry-After: {schema: {type: string}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    FunctionError:
      description: The function or the node failed; see the code.
      headers:
        X-Covey-Function-Error: {schema: {type: string}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    Unavailable:
      description: The service is temporarily unavailable.
      headers:
        Retry-After: {schema: {type: string}}
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    Timeout:
      description: The call timed out, and its instance is killed.
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
    NotReady:
      description: The node is not ready.
      content:
        text/plain: {}
    LambdaError:
      description: An error in Lambda's format.
      headers:
        X-Amzn-ErrorType: {schema: {type: string}}
      content:
        application/json:
          schema:
            type: object
            properties:
              Type: {type: string}
              Message: {type: string}
              Reason: {type: string}
  schemas:
    Accepted:
      type: object
      required: [id]
      properties:
        id: {type: string, description: Identifies the call.}
    Invocation:
      type: object
      required: [id, app, function, status, attempts, accepted]
      properties:
        id: {type: string}
        app: {type: string}
        function: {type: string}
        version: {type: integer, description: The version of the last attempt.}
        status: {type: string, enum: [waiting, running, succeeded, failed, cancelled]}
        attempts: {type: integer, minimum: 0}
        reason: {type: string, description: Why the last attempt failed.}
        accepted: {type: string, format: date-time}
        next: {type: string, format: date-time, description: The time of the next retry.}
        finished: {type: string, format: date-time}
        node: {type: string}
        took_ns: {type: integer, description: Nanoseconds.}
        http_status: {type: integer}
        content_type: {type: string}
        bytes: {type: integer, description: The size of the result.}
        error: {description: The function's own failure.}
        job: {type: boolean}
        exit_code: {type: integer, description: "Of a finished job: 0 if it succeeded, or the code with which its process exited."}
    Invocations:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: "#/components/schemas/Invocation"}}
        more: {type: boolean, description: The list was truncated.}
    Alias:
      type: object
      required: [name, version, revision, updated]
      properties:
        name: {type: string}
        version: {type: integer, minimum: 0}
        other: {type: integer, minimum: 0}
        other_weight: {type: number}
        description: {type: string}
        revision: {type: integer, minimum: 0}
        updated: {type: string, format: date-time}
    AliasChange:
      type: object
      properties:
        version: {type: integer, minimum: 0}
        other: {type: integer, minimum: 0}
        other_weight: {type: number}
        description: {type: string}
    App:
      type: object
      required: [name, functions, created, limits, revision]
      properties:
        name: {type: string}
        functions: {type: integer}
        created: {type: string, format: date-time}
        limits: {$ref: "#/components/schemas/Limits"}
        revision: {type: integer, minimum: 0, description: "Identifies the limits, for If-Match."}
        budget_reached: {type: integer, description: 80 or 100 once the app has used that percentage of this month's budget.}
        storage: {$ref: "#/components/schemas/Storage"}
    Storage:
      type: object
      description: What an app stores, without replicas. Omitted while the event system is unavailable.
      required: [quota_bytes, used_bytes, code_bytes, object_bytes, queue_bytes, stream_bytes, table_bytes]
      properties:
        quota_bytes: {type: integer, minimum: 0}
        used_bytes: {type: integer, minimum: 0}
        code_bytes: {type: integer, minimum: 0}
        object_bytes: {type: integer, minimum: 0}
        queue_bytes: {type: integer, minimum: 0}
        stream_bytes: {type: integer, minimum: 0}
        table_bytes: {type: integer, minimum: 0}
    Domain:
      type: object
      required: [name, app, certificate]
      properties:
        name: {type: string}
        app: {type: string}
        routes: {type: array, items: {type: string}}
        certificate: {type: string, enum: [none, pending, acme, imported]}
        issuer: {type: string}
        expires: {type: string, format: date-time}
        next_order: {type: string, format: date-time, description: The next ACME renewal or retry.}
        problem: {type: string, description: Set if the certificate needs attention.}
    DomainRequest:
      type: object
      required: [app]
      properties:
        app: {type: string}
    CertificateRequest:
      type: object
      required: [chain, key]
      properties:
        chain: {type: string, description: "PEM certificates, the leaf first."}
        key: {type: string, description: The PEM private key. The API never returns it.}
    Artifact:
      type: object
      required: [digest, size]
      properties:
        os: {type: string}
        arch: {type: string}
        digest: {type: string}
        size: {type: integer, minimum: 0}
        image: {$ref: "#/components/schemas/Image"}
    Image:
      type: object
      description: A container image. The artifact's digest is that of its OCI configuration.
      required: [reference, layers]
      properties:
        reference: {type: string, description: "Where it came from, as NAME:TAG@DIGEST."}
        layers: {type: array, maxItems: 127, description: The lowest layer comes first., items: {$ref: "#/components/schemas/Layer"}}
    Layer:
      type: object
      required: [digest, size]
      properties:
        digest: {type: string}
        size: {type: integer, minimum: 0}
    Digests:
      type: object
      required: [digests]
      properties:
        digests: {type: array, items: {type: string}}
    AWSSDK:
      type: object
      properties:
        digest: {type: string, description: An uploaded zip with the directories python and nodejs/node_modules.}
        packages: {type: array, items: {type: string}}
    AttemptRecord:
      type: object
      required: [node, reason, cold, steps, took_ns, started]
      properties:
        node: {type: string}
        reason: {type: string}
        cold: {type: boolean}
        steps: {type: array, items: {$ref: "#/components/schemas/Step"}}
        took_ns: {type: integer, description: Nanoseconds.}
        error: {type: string}
        started: {type: boolean}
        timed_out: {type: boolean}
    Finding:
      type: object
      required: [node, check, result, detail]
      properties:
        node: {type: string}
        check: {type: string}
        result: {type: string, enum: [ok, warning, failed]}
        detail: {type: string}
        fix: {type: string}
    Check:
      type: object
      required: [name, ok]
      properties:
        name: {type: string}
        ok: {type: boolean}
        detail: {type: string}
    Deployed:
      type: object
      required: [app, function, version, created, spec]
      properties:
        app: {type: string}
        function: {type: string}
        version: {type: integer, minimum: 0}
        created: {type: string, format: date-time}
        aliases: {type: array, items: {type: string}}
        spec: {$ref: "#/components/schemas/FunctionSpec"}
        warnings: {type: array, items: {type: string}}
        changes: {type: array, items: {$ref: "#/components/schemas/Change"}}
        scan: {$ref: "#/components/schemas/Scan"}
    AdvisoryData:
      type: object
      required: [ecosystem, status]
      properties:
        ecosystem: {type: string}
        status: {type: string, enum: [current, old, missing]}
        records: {type: integer, minimum: 0}
        newest: {type: string, format: date-time}
    AdvisoryImport:
      type: object
      required: [digests]
      properties:
        digests: {type: array, items: {type: string}}
        force: {type: boolean, description: Accept data that is older or much smaller than the cluster's.}
    AdvisoryPolicy:
      type: object
      properties:
        fail_on: {type: string, description: "The lowest severity that blocks a deploy: critical, high, medium, low or any."}
        exceptions: {type: array, maxItems: 200, items: {$ref: "#/components/schemas/AdvisoryException"}}
    AdvisoryException:
      type: object
      required: [id, reason, expires]
      properties:
        id: {type: string}
        reason: {type: string}
        expires: {type: string, format: date-time}
    Scan:
      type: object
      description: A version has no known vulnerabilities only if vulnerabilities, unchecked and old are all absent.
      required: [app, function, version, packages]
      properties:
        app: {type: string}
        function: {type: string}
        version: {type: integer, minimum: 0}
        packages: {type: integer}
        vulnerabilities: {type: array, items: {$ref: "#/components/schemas/Vulnerability"}}
        omitted: {type: integer}
        unchecked: {type: array, items: {type: string}}
        old: {type: array, items: {type: string}}
    Vulnerability:
      type: object
      required: [id, severity, ecosystem, package, version]
      properties:
        id: {type: string}
        aliases: {type: array, items: {type: string}}
        summary: {type: string}
        severity: {type: string, enum: [critical, high, medium, low, unrated]}
        score: {type: number}
        ecosystem: {type: string}
        package: {type: string}
        version: {type: string}
        fixed: {type: string}
        path: {type: string}
        provided: {type: boolean}
        uncertain: {type: boolean}
        exception: {$ref: "#/components/schemas/AdvisoryException"}
    Change:
      type: object
      required: [setting]
      properties:
        setting: {type: string}
        from: {type: string}
        to: {type: string}
    UpdateRequest:
      type: object
      required: [settings]
      properties:
        settings: {type: object, description: A JSON merge patch (RFC 7396) of the live version's FunctionSpec.}
        keep_live: {type: boolean}
        no_check: {type: boolean}
        fail_on: {type: string, description: "As in AdvisoryPolicy, and in addition to it."}
    DeployRequest:
      type: object
      properties:
        runtime: {type: string}
        handler: {type: string}
        memory_bytes: {type: integer, minimum: 0}
        timeout_ms: {type: integer, minimum: 0}
        start_timeout_ms: {type: integer, minimum: 0}
        concurrency: {type: integer, minimum: 0}
        max_queued: {type: integer, minimum: 0}
        min: {type: integer, minimum: 0}
        max: {type: integer, minimum: 0}
        reserved: {type: integer, minimum: 0}
        provisioned: {type: array, items: {$ref: "#/components/schemas/Provision"}}
        rate: {$ref: "#/components/schemas/Rate"}
        idle_ttl_ms: {type: integer, minimum: 0}
        env: {type: object, additionalProperties: {type: string}}
        secrets: {type: array, maxItems: 64, items: {type: string}, description: "Each is NAME or VARIABLE=NAME."}
        secret_files: {type: array, maxItems: 64, items: {type: string}, description: "Like secrets, but the variable holds the path of a file."}
        idempotent: {type: boolean}
        job: {type: boolean, description: "Run only asynchronously, with a timeout of up to 24 hours."}
        network: {type: array, maxItems: 64, items: {type: string}}
        permissions: {type: array, items: {type: string}, description: "Such as \"queue/orders: send\". Without it, the function may use its own app."}
        min_sandbox: {type: integer, minimum: 0}
        node_selector: {type: object, additionalProperties: {type: string}}
        affinity: {type: boolean}
        labels: {type: object, additionalProperties: {type: string}}
        description: {type: string}
        artifacts: {type: array, items: {$ref: "#/components/schemas/Artifact"}}
        keep_live: {type: boolean}
        no_check: {type: boolean}
        fail_on: {type: string, description: "As in AdvisoryPolicy, and in addition to it."}
    DrainRequest:
      type: object
      properties:
        on: {type: boolean}
    Function:
      type: object
      required: [app, name, latest, live, versions, updated]
      properties:
        app: {type: string}
        name: {type: string}
        latest: {type: integer, minimum: 0}
        live: {type: integer, minimum: 0}
        versions: {type: integer}
        updated: {type: string, format: date-time}
        aliases: {type: array, items: {$ref: "#/components/schemas/Alias"}}
        current: {$ref: "#/components/schemas/Version"}
        placements: {type: array, items: {$ref: "#/components/schemas/Placement"}}
        quotas: {type: array, items: {$ref: "#/components/schemas/Quota"}}
    FunctionError:
      type: object
      required: [errorType, errorMessage]
      properties:
        errorType: {type: string}
        errorMessage: {type: string}
        stackTrace: {type: array, items: {type: string}}
    FunctionSpec:
      type: object
      required: [artifacts]
      properties:
        runtime: {type: string}
        handler: {type: string}
        memory_bytes: {type: integer, minimum: 0}
        timeout_ms: {type: integer, minimum: 0}
        start_timeout_ms: {type: integer, minimum: 0}
        concurrency: {type: integer, minimum: 0}
        max_queued: {type: integer, minimum: 0}
        min: {type: integer, minimum: 0}
        max: {type: integer, minimum: 0}
        reserved: {type: integer, minimum: 0}
        provisioned: {type: array, items: {$ref: "#/components/schemas/Provision"}}
        rate: {$ref: "#/components/schemas/Rate"}
        idle_ttl_ms: {type: integer, minimum: 0}
        env: {type: object, additionalProperties: {type: string}}
        secrets: {type: array, maxItems: 64, items: {type: string}, description: "Each is NAME or VARIABLE=NAME."}
        secret_files: {type: array, maxItems: 64, items: {type: string}, description: "Like secrets, but the variable holds the path of a file."}
        idempotent: {type: boolean}
        job: {type: boolean, description: "Run only asynchronously, with a timeout of up to 24 hours."}
        network: {type: array, maxItems: 64, items: {type: string}}
        permissions: {type: array, items: {type: string}, description: "Such as \"queue/orders: send\". Without it, the function may use its own app."}
        min_sandbox: {type: integer, minimum: 0}
        node_selector: {type: object, additionalProperties: {type: string}}
        affinity: {type: boolean}
        labels: {type: object, additionalProperties: {type: string}}
        description: {type: string}
        artifacts: {type: array, items: {$ref: "#/components/schemas/Artifact"}}
    JoinToken:
      type: object
      required: [token]
      properties:
        token: {type: string}
    JoinTokenRequest:
      type: object
      properties:
        ttl_seconds: {type: integer}
        uses: {type: integer}
    Limits:
      type: object
      properties:
        functions: {type: integer, minimum: 0}
        memory_bytes: {type: integer, minimum: 0}
        timeout_ms: {type: integer, minimum: 0}
        invocations_per_second: {type: integer, minimum: 0}
        burst: {type: integer, minimum: 0}
        concurrency: {type: integer, minimum: 0}
        body_bytes: {type: integer, minimum: 0}
        storage_bytes: {type: integer, minimum: 0, description: The storage quota. 0 selects the default.}
        budget_calls: {type: integer, minimum: 0, description: Calls per calendar month in UTC.}
        budget_gb_seconds: {type: integer, minimum: 0, description: GB-seconds per calendar month in UTC.}
        budget_stop: {type: boolean, description: Refuse calls with 429 once either budget is used up.}
        advisories: {$ref: "#/components/schemas/AdvisoryPolicy"}
        network: {$ref: "#/components/schemas/NetworkRules"}
        require_permissions: {type: boolean}
    Suggestion:
      type: object
      required: [permissions]
      properties:
        permissions: {type: array, items: {type: string}}
        network: {type: array, items: {type: string}}
        denied: {type: array, items: {type: string}, description: What the function tried without being allowed to.}
        unused: {type: array, items: {type: string}, description: What the live version lists but never needed.}
        warnings: {type: array, items: {type: string}}
    Secret:
      type: object
      required: [app, name, updated]
      properties:
        app: {type: string}
        name: {type: string}
        updated: {type: string, format: date-time}
        used_by: {type: array, items: {type: string}}
    SecretValue:
      type: object
      required: [value]
      properties:
        value: {type: string, format: byte}
    Rotation:
      type: object
      required: [resealed]
      properties:
        resealed: {type: integer}
    Grant:
      type: object
      required: [permissions]
      properties:
        app: {type: string}
        to: {type: string}
        permissions: {type: array, items: {type: string}}
    NetworkRules:
      type: object
      description: The list of functions that have none, a ceiling, and the private destinations that need no deploy by an admin.
      properties:
        default: {type: array, maxItems: 64, items: {type: string}}
        max: {type: array, maxItems: 64, items: {type: string}}
        private: {type: array, maxItems: 64, items: {type: string}}
    Load:
      type: object
      required: [app, function, version, instances, starting, in_flight, queued]
      properties:
        app: {type: string}
        function: {type: string}
        version: {type: integer, minimum: 0}
        instances: {type: integer}
        starting: {type: integer}
        in_flight: {type: integer}
        queued: {type: integer}
        problem: {type: string}
    LogLine:
      type: object
      required: [time, app, function, version, stream, text]
      properties:
        time: {type: string, format: date-time}
        app: {type: string}
        function: {type: string}
        version: {type: integer, minimum: 0}
        node: {type: string}
        instance: {type: string}
        request_id: {type: string}
        stream: {type: string}
        level: {type: string}
        text: {type: string}
    NewToken:
      type: object
      required: [id, kind, created, secret]
      properties:
        id: {type: string}
        kind: {type: string}
        description: {type: string}
        scopes: {type: array, items: {type: string}}
        app: {type: string}
        created: {type: string, format: date-time}
        expires: {type: string, format: date-time}
        last_used: {type: string, format: date-time, description: Accurate to five minutes. Absent if the token was never used.}
        uses: {type: integer}
        used: {type: integer}
        secret: {type: string}
    NodeStatus:
      type: object
      required: [id, name, role, leader, alive, draining, api, peer, gossip, os, arch, cpus, sandbox, memory_bytes, memory_budget_bytes, memory_used_bytes, instances, in_flight, queued, index, build, joined]
      properties:
        id: {type: string}
        name: {type: string}
        role: {type: string}
        leader: {type: boolean}
        alive: {type: boolean}
        draining: {type: boolean}
        api: {type: string}
        peer: {type: string}
        gossip: {type: string}
        os: {type: string}
        arch: {type: string}
        cpus: {type: integer}
        runtimes: {type: array, items: {type: string}}
        labels: {type: object, additionalProperties: {type: string}}
        network: {type: string, enum: [enforced, unrestricted, unavailable]}
        sandbox: {type: string}
        warnings: {type: array, items: {type: string}}
        memory_bytes: {type: integer}
        memory_budget_bytes: {type: integer}
        memory_used_bytes: {type: integer}
        instances: {type: integer}
        in_flight: {type: integer}
        queued: {type: integer}
        index: {type: integer, minimum: 0}
        build: {type: string}
        joined: {type: string, format: date-time}
        functions: {type: array, items: {$ref: "#/components/schemas/Load"}}
        error: {type: string}
    Platform:
      type: object
      required: [os, arch, nodes]
      properties:
        os: {type: string}
        arch: {type: string}
        versions: {type: object, additionalProperties: {type: string}}
        nodes: {type: integer}
    Placement:
      type: object
      required: [node, name, sandbox, app, function, version, instances, starting, in_flight, queued]
      properties:
        node: {type: string}
        name: {type: string}
        sandbox: {type: string}
        app: {type: string}
        function: {type: string}
        version: {type: integer, minimum: 0}
        instances: {type: integer}
        starting: {type: integer}
        in_flight: {type: integer}
        queued: {type: integer}
        problem: {type: string}
    Problem:
      type: object
      required: [type, title, status, code, request_id, resend]
      properties:
        type: {type: string}
        title: {type: string}
        status: {type: integer}
        detail: {type: string}
        code: {type: string}
        request_id: {type: string}
        resend: {type: string, enum: ["no", "safe", "if_idempotent"]}
        error: {$ref: "#/components/schemas/FunctionError"}
    Record:
      type: object
      required: [request_id, app, function, version, entry_node, start, took_ns, outcome, bytes_in, bytes_out, attempts, usage]
      properties:
        request_id: {type: string}
        app: {type: string}
        function: {type: string}
        version: {type: integer, minimum: 0}
        caller: {type: string}
        queue: {type: string, description: The queue whose event led to the call.}
        earlier_attempts: {type: integer, description: How often the event was tried before.}
        keyed: {type: boolean, description: The call came with a key.}
        entry_node: {type: string}
        start: {type: string, format: date-time}
        took_ns: {type: integer, description: Nanoseconds.}
        outcome: {type: string}
        error: {type: string}
        bytes_in: {type: integer}
        bytes_out: {type: integer}
        attempts: {type: array, items: {$ref: "#/components/schemas/AttemptRecord"}}
        usage: {$ref: "#/components/schemas/Usage"}
    WarmRequest:
      type: object
      properties:
        alias: {type: string}
        instances: {type: integer, minimum: 0}
        nodes: {type: array, items: {$ref: "#/components/schemas/WarmNode"}}
    WarmReport:
      type: object
      required: [version, ready, nodes]
      properties:
        version: {type: integer, minimum: 0}
        ready: {type: boolean}
        failed: {type: boolean}
        nodes: {type: array, items: {$ref: "#/components/schemas/WarmNode"}}
    WarmNode:
      type: object
      required: [node, wanted, ready]
      properties:
        node: {type: string}
        name: {type: string}
        wanted: {type: integer, minimum: 0}
        ready: {type: integer, minimum: 0}
        starting: {type: integer, minimum: 0}
        problem: {type: string}
        failed: {type: boolean}
    RollbackRequest:
      type: object
      properties:
        alias: {type: string}
        version: {type: integer, minimum: 0}
    Provision:
      type: object
      required: [count]
      properties:
        count: {type: integer, minimum: 0}
        from: {type: string}
        to: {type: string}
        days: {type: string}
        zone: {type: string}
    Rate:
      type: object
      required: [per_second]
      properties:
        per_second: {type: integer, minimum: 0}
        burst: {type: integer, minimum: 0}
    Quota:
      type: object
      required: [node, name, quota]
      properties:
        node: {type: string}
        name: {type: string}
        quota: {type: integer}
        releasing: {type: integer}
    GroupStatus:
      type: object
      required: [name, voters, healthy]
      properties:
        name: {type: string, enum: [control, events]}
        leader: {type: string, description: Absent if no leader responded.}
        voters: {type: integer}
        healthy: {type: integer, description: The voters that respond and are up to date.}
    BlobStoreStatus:
      type: object
      required: [url, cached_bytes, pending, pending_bytes, unreported]
      properties:
        url: {type: string, description: The prefix that belongs to the cluster.}
        cached_bytes: {type: integer}
        pending: {type: integer, description: Replicas on the nodes' disks that await migration.}
        pending_bytes: {type: integer}
        unreported: {type: integer, description: Nodes that the figures omit.}
    Status:
      type: object
      required: [cluster_id, node, name, role, quorum, fault_tolerance, groups, voters, standbys, observers, alive, index, feature_level, apps, functions, build, started]
      properties:
        cluster_id: {type: string}
        node: {type: string}
        name: {type: string}
        role: {type: string}
        leader: {type: string}
        quorum: {type: boolean}
        fault_tolerance: {type: integer, description: How many more nodes may fail before a Raft group loses its quorum.}
        groups: {type: array, items: {$ref: "#/components/schemas/GroupStatus"}}
        voters: {type: integer}
        standbys: {type: integer}
        observers: {type: integer}
        alive: {type: integer}
        index: {type: integer, minimum: 0}
        feature_level: {type: integer, minimum: 0}
        apps: {type: integer}
        functions: {type: integer}
        build: {type: string}
        started: {type: string, format: date-time}
        blob_store: {$ref: "#/components/schemas/BlobStoreStatus"}
        problems: {type: array, items: {$ref: "#/components/schemas/Alert"}}
        warnings: {type: array, items: {type: string}}
    ConsoleLink:
      type: object
      required: [url, expires]
      properties:
        url: {type: string}
        expires: {type: string, format: date-time}
    Alert:
      type: object
      required: [severity, text, remedy]
      properties:
        severity: {type: string, enum: [critical, warning]}
        text: {type: string}
        remedy: {type: string}
    History:
      type: object
      required: [rows, groups]
      properties:
        rows: {type: array, items: {$ref: "#/components/schemas/HistoryRow"}}
        groups: {type: array, items: {$ref: "#/components/schemas/CallGroup"}}
        truncated: {type: boolean, description: "There were more than 5,000 rows."}
        missing: {type: array, items: {type: string}, description: The nodes that did not respond.}
    HistoryRow:
      type: object
      required: [app, function, version, start, calls, errors, cold, p50_ns, p99_ns]
      properties:
        app: {type: string}
        function: {type: string}
        start: {type: string, format: date-time}
        version: {type: integer}
        calls: {type: integer}
        errors: {type: integer}
        cold: {type: integer}
        p50_ns: {type: integer}
        p99_ns: {type: integer}
    CallGroup:
      type: object
      description: Calls that failed alike, or that took at least a second, and the latest of them.
      required: [app, function, version, failed, calls, last, request_id, took_ns]
      properties:
        app: {type: string}
        function: {type: string}
        request_id: {type: string}
        error: {type: string}
        failed: {type: boolean}
        last: {type: string, format: date-time}
        version: {type: integer}
        calls: {type: integer}
        took_ns: {type: integer}
    Top:
      type: object
      required: [time, window_ms, cluster_id, alive, calls_per_second, in_flight, queued, nodes, functions]
      properties:
        time: {type: string, format: date-time}
        window_ms: {type: integer, description: The measured length of the interval.}
        cluster_id: {type: string}
        leader: {type: string, description: A name; absent when there is none.}
        alive: {type: integer}
        calls_per_second: {type: number}
        in_flight: {type: integer}
        queued: {type: integer}
        nodes: {type: array, items: {$ref: "#/components/schemas/TopNode"}}
        functions: {type: array, items: {$ref: "#/components/schemas/TopFunction"}}
        missing: {type: array, items: {type: string}, description: Nodes that did not respond.}
    TopNode:
      type: object
      required: [id, name, role, leader, alive, draining, memory_used_bytes, memory_budget_bytes, idle, busy, starting, in_flight, queued, calls_per_second]
      properties:
        id: {type: string}
        name: {type: string}
        role: {type: string}
        leader: {type: boolean}
        alive: {type: boolean}
        draining: {type: boolean}
        error: {type: string}
        cpu_percent: {type: number, description: "Utilization of all CPUs by all processes."}
        memory_used_bytes: {type: integer}
        memory_budget_bytes: {type: integer}
        idle: {type: integer}
        busy: {type: integer}
        starting: {type: integer}
        in_flight: {type: integer}
        queued: {type: integer}
        calls_per_second: {type: number, description: "Calls that ran on the node, from any entry node."}
    TopFunction:
      type: object
      required: [app, function, version, calls, errors, cold, forwarded, resent, calls_per_second, errors_per_second, in_flight, queued, instances, starting, nodes]
      properties:
        app: {type: string}
        function: {type: string}
        version: {type: integer, minimum: 0}
        aliases: {type: array, items: {type: string}}
        calls: {type: integer, minimum: 0}
        errors: {type: integer, minimum: 0}
        cold: {type: integer, minimum: 0}
        forwarded: {type: integer, minimum: 0}
        resent: {type: integer, minimum: 0}
        calls_per_second: {type: number}
        errors_per_second: {type: number}
        in_flight: {type: integer}
        queued: {type: integer}
        instances: {type: integer}
        starting: {type: integer}
        nodes: {type: integer}
        cold_ratio: {type: number}
        p50_ms: {type: number}
        p99_ms: {type: number}
    Step:
      type: object
      required: [name, took_ns]
      properties:
        name: {type: string}
        took_ns: {type: integer, description: Nanoseconds.}
    Token:
      type: object
      required: [id, kind, created]
      properties:
        id: {type: string}
        kind: {type: string}
        description: {type: string}
        scopes: {type: array, items: {type: string}}
        app: {type: string}
        created: {type: string, format: date-time}
        expires: {type: string, format: date-time}
        last_used: {type: string, format: date-time, description: Accurate to five minutes. Absent if the token was never used.}
        uses: {type: integer}
        used: {type: integer}
    TokenRequest:
      type: object
      properties:
        kind: {type: string, enum: [api, aws-key], description: Default api. An aws-key is an access key for AWS's clients.}
        description: {type: string}
        scopes: {type: array, items: {type: string}}
        app: {type: string}
        ttl_seconds: {type: integer}
    Upload:
      type: object
      required: [digest, size]
      properties:
        digest: {type: string}
        size: {type: integer}
    Usage:
      type: object
      required: [billed_ns, init_ns, cpu_ns, memory_limit_bytes, memory_peak_bytes]
      properties:
        billed_ns: {type: integer, description: Nanoseconds.}
        init_ns: {type: integer, description: Nanoseconds.}
        cpu_ns: {type: integer, description: Nanoseconds.}
        memory_limit_bytes: {type: integer}
        memory_peak_bytes: {type: integer}
    AuditRecord:
      type: object
      required: [seq, time, actor, action, object, outcome]
      properties:
        seq: {type: integer}
        time: {type: string, format: date-time}
        actor: {type: string, description: "The id of a token or access key, a function's APP/NAME:VERSION, local, covey or anonymous."}
        actor_description: {type: string}
        address: {type: string}
        request_id: {type: string}
        action: {type: string}
        app: {type: string, description: Absent for an object that belongs to the cluster.}
        object: {type: string}
        detail: {type: string}
        outcome: {type: string, enum: [ok, refused, denied, failed]}
        reason: {type: string}
        suppressed: {type: integer, description: How many earlier records of this actor a rate limit dropped.}
    AuditRecords:
      type: object
      required: [items, more]
      properties:
        items: {type: array, items: {$ref: "#/components/schemas/AuditRecord"}}
        more: {type: boolean, description: Older records match too.}
    UsageReport:
      type: object
      required: [rows]
      properties:
        rows: {type: array, items: {$ref: "#/components/schemas/UsageRow"}}
        missing: {type: array, items: {type: string}}
    UsageRow:
      type: object
      required: [app, function, hour, invocations, errors, cold_starts, billed_ms, init_ms, cpu_ms, memory_mib_ms, bytes_in, bytes_out, network_bytes_in, network_bytes_out]
      properties:
        app: {type: string}
        function: {type: string}
        hour: {type: string, format: date-time}
        invocations: {type: integer, minimum: 0}
        errors: {type: integer, minimum: 0}
        cold_starts: {type: integer, minimum: 0}
        billed_ms: {type: integer, minimum: 0}
        init_ms: {type: integer, minimum: 0}
        cpu_ms: {type: integer, minimum: 0}
        memory_mib_ms: {type: integer, minimum: 0}
        bytes_in: {type: integer, minimum: 0}
        bytes_out: {type: integer, minimum: 0}
        network_bytes_in: {type: integer, minimum: 0}
        network_bytes_out: {type: integer, minimum: 0}
    Version:
      type: object
      required: [app, function, version, created, spec]
      properties:
        app: {type: string}
        function: {type: string}
        version: {type: integer, minimum: 0}
        created: {type: string, format: date-time}
        aliases: {type: array, items: {type: string}}
        spec: {$ref: "#/components/schemas/FunctionSpec"}
    SourceSpec:
      type: object
      properties:
        # Begin generated source settings.
        ordered: {"description":"Deliver messages in order even if they have no key.","type":"boolean"}
        delay_ms: {"description":"How long to delay the delivery of a new message (at most 168h).","maximum":604800000,"minimum":0,"type":"integer"}
        visibility_timeout_ms: {"description":"How long a received message stays hidden from other consumers (default 30s; at most 12h).","maximum":43200000,"minimum":0,"type":"integer"}
        max_receives: {"description":"Number of times a client can receive a message before it is dead-lettered (default 5; at most 1000).","maximum":1000,"minimum":1,"type":"integer"}
        connection: {"description":"Connection to the server that holds the events.","type":"string"}
        remote: {"description":"Name of the topic or stream on the connection's server (default the source's name).","type":"string"}
        description: {"description":"Free-form description.","type":"string"}
        retention_ms: {"description":"How long events are retained for reading and replay (at least 1s; at most 8760h).","maximum":31536000000,"minimum":1000,"type":"integer"}
        item_ttl_ms: {"description":"Lifetime of items that are written without a TTL (at most 87600h).","maximum":315360000000,"minimum":0,"type":"integer"}
        tables: {"description":"Tables whose changes become events, each as TABLE or SCHEMA.TABLE.","items":{"type":"string"},"type":"array"}
        # End generated settings.
    Source:
      type: object
      required: [kind, app, name, revision, created, updated]
      properties:
        kind: {type: string}
        app: {type: string}
        name: {type: string}
        # Begin generated source settings.
        ordered: {"description":"Deliver messages in order even if they have no key.","type":"boolean"}
        delay_ms: {"description":"How long to delay the delivery of a new message (at most 168h).","maximum":604800000,"minimum":0,"type":"integer"}
        visibility_timeout_ms: {"description":"How long a received message stays hidden from other consumers (default 30s; at most 12h).","maximum":43200000,"minimum":0,"type":"integer"}
        max_receives: {"description":"Number of times a client can receive a message before it is dead-lettered (default 5; at most 1000).","maximum":1000,"minimum":1,"type":"integer"}
        connection: {"description":"Connection to the server that holds the events.","type":"string"}
        remote: {"description":"Name of the topic or stream on the connection's server (default the source's name).","type":"string"}
        description: {"description":"Free-form description.","type":"string"}
        retention_ms: {"description":"How long events are retained for reading and replay (at least 1s; at most 8760h).","maximum":31536000000,"minimum":1000,"type":"integer"}
        item_ttl_ms: {"description":"Lifetime of items that are written without a TTL (at most 87600h).","maximum":315360000000,"minimum":0,"type":"integer"}
        tables: {"description":"Tables whose changes become events, each as TABLE or SCHEMA.TABLE.","items":{"type":"string"},"type":"array"}
        # End generated settings.
        revision: {type: integer, minimum: 0}
        created: {type: string, format: date-time}
        updated: {type: string, format: date-time}
        triggers: {type: array, items: {type: string}}
    ConnectionSpec:
      type: object
      required: [url]
      properties:
        url: {type: string, description: "kafka, nats or postgres, then [+tls]://[USER@]HOST[:PORT][,HOST…][/DATABASE][?OPTIONS]."}
        password_secret: {type: string, description: "The secret that holds the password, or a NATS token or credentials file."}
        ca: {type: string, description: The server's CA in PEM.}
        certificate: {type: string, description: A client certificate in PEM.}
        key_secret: {type: string, description: The secret that holds the certificate's key.}
    Connection:
      type: object
      required: [app, name, url, checked, updated]
      properties:
        app: {type: string}
        name: {type: string}
        url: {type: string, description: "kafka, nats or postgres, then [+tls]://[USER@]HOST[:PORT][,HOST…][/DATABASE][?OPTIONS]."}
        password_secret: {type: string, description: "The secret that holds the password, or a NATS token or credentials file."}
        ca: {type: string, description: The server's CA in PEM.}
        certificate: {type: string, description: A client certificate in PEM.}
        key_secret: {type: string, description: The secret that holds the certificate's key.}
        checked: {type: boolean, description: The server has answered or failed.}
        error: {type: string}
        feeds: {type: array, items: {$ref: "#/components/schemas/Feed"}}
        updated: {type: string, format: date-time}
    Feed:
      type: object
      description: A trigger or a source that uses a connection.
      required: [name, group, lag]
      properties:
        name: {type: string}
        group: {type: string, description: "Its consumer group, durable consumer or replication slot."}
        lag: {type: integer, description: Events that are not acknowledged.}
        retained_bytes: {type: integer, description: Write-ahead log that a replication slot holds back.}
        error: {type: string}
    EndpointSpec:
      type: object
      properties:
        # Begin generated endpoint settings.
        url: {"description":"The server's http, https, smtp, smtps or smtp+insecure URL, with USER:PASSWORD@ if it needs them.","type":"string"}
        header: {"additionalProperties":{"type":"string"},"description":"Header of each request or email.","type":"object"}
        method: {"description":"HTTP method, if it is not POST (POST, PUT, PATCH).","enum":["POST","PUT","PATCH"],"type":"string"}
        content_type: {"description":"Media type of the payload.","type":"string"}
        body: {"description":"Template to send instead of the event's payload.","type":"string"}
        mail_from: {"description":"Sender of the email.","type":"string"}
        mail_to: {"description":"Recipients of the email, as addresses or templates.","items":{"type":"string"},"type":"array"}
        mail_subject: {"description":"Template of the email's subject.","type":"string"}
        # End generated settings.
    Endpoint:
      type: object
      description: A response never contains url or header.
      required: [app, name, server, updated]
      properties:
        app: {type: string}
        name: {type: string}
        server: {type: string, description: The scheme and host of the URL.}
        header_names: {type: array, items: {type: string}}
        # Begin generated endpoint settings.
        url: {"description":"The server's http, https, smtp, smtps or smtp+insecure URL, with USER:PASSWORD@ if it needs them.","type":"string"}
        header: {"additionalProperties":{"type":"string"},"description":"Header of each request or email.","type":"object"}
        method: {"description":"HTTP method, if it is not POST (POST, PUT, PATCH).","enum":["POST","PUT","PATCH"],"type":"string"}
        content_type: {"description":"Media type of the payload.","type":"string"}
        body: {"description":"Template to send instead of the event's payload.","type":"string"}
        mail_from: {"description":"Sender of the email.","type":"string"}
        mail_to: {"description":"Recipients of the email, as addresses or templates.","items":{"type":"string"},"type":"array"}
        mail_subject: {"description":"Template of the email's subject.","type":"string"}
        # End generated settings.
        updated: {type: string, format: date-time}
    EndpointTest:
      type: object
      properties:
        content_type: {type: string}
        attributes: {type: object, additionalProperties: {type: string}}
        data: {type: string, contentEncoding: base64}
    EndpointTestResult:
      type: object
      properties:
        error: {type: string, description: Absent if the server accepted the event.}
    TriggerSpec:
      type: object
      properties:
        # Begin generated trigger settings.
        function: {"description":"Function to call: NAME[:QUALIFIER], or endpoint/NAME.","type":"string"}
        queue: {"description":"Name of the queue that supplies the events.","type":"string"}
        pattern: {"description":"EventBridge pattern that an event must match.","type":["object","boolean"]}
        batch: {"description":"Maximum number of events per call (default 1; at most 10000).","maximum":10000,"minimum":1,"type":"integer"}
        window_ms: {"description":"How long to wait for a batch to fill (at most 5m).","maximum":300000,"minimum":0,"type":"integer"}
        format: {"description":"Event format that the function receives; auto means lambda for the lambda runtime, and raw otherwise (auto, raw, lambda, cloudevents, google; default auto).","enum":["auto","raw","lambda","cloudevents","google"],"type":"string"}
        max_concurrency: {"description":"Maximum number of events in progress across the cluster (at most 1000000).","maximum":1000000,"minimum":1,"type":"integer"}
        attempts: {"description":"Number of attempts before an event is dead-lettered (default 3; at most 1000).","maximum":1000,"minimum":1,"type":"integer"}
        min_backoff_ms: {"description":"Minimum delay before a retry (default 10s; at most 24h).","maximum":86400000,"minimum":0,"type":"integer"}
        max_backoff_ms: {"description":"Maximum delay before a retry (default 2m; at most 24h).","maximum":86400000,"minimum":0,"type":"integer"}
        max_age_ms: {"description":"Age at which an event is dead-lettered (default 6h; at most 8760h).","maximum":31536000000,"minimum":0,"type":"integer"}
        on_success: {"description":"Destination for a record of each processed event: KIND/NAME or a URL.","type":"string"}
        on_failure: {"description":"Destination for a record of each failed event: KIND/NAME or a URL.","type":"string"}
        schema: {"description":"JSON Schema that each event must satisfy.","type":["object","boolean"]}
        disabled: {"description":"Create the trigger in the disabled state.","type":"boolean"}
        description: {"description":"Free-form description.","type":"string"}
        topic: {"description":"Name of the topic that supplies the events.","type":"string"}
        start: {"description":"Where the subscription starts: now, all or an RFC 3339 time (default now).","type":"string"}
        bus: {"description":"Name of the bus that supplies the events.","type":"string"}
        stream: {"description":"Name of the stream that supplies the events.","type":"string"}
        bucket: {"description":"Name of the bucket that supplies the events.","type":"string"}
        prefix: {"description":"Match only keys with this prefix.","type":"string"}
        suffix: {"description":"Match only keys with this suffix.","type":"string"}
        changes: {"description":"Match only these types of change (created, removed).","items":{"enum":["created","removed"],"type":"string"},"type":"array"}
        table: {"description":"Name of the table that supplies the events.","type":"string"}
        kafka: {"description":"Topic that supplies the events, as CONNECTION/TOPIC.","type":"string"}
        jetstream: {"description":"Stream that supplies the events, as CONNECTION/STREAM.","type":"string"}
        postgres: {"description":"Name of the postgres that supplies the events.","type":"string"}
        schedule: {"description":"When to run: a cron expression, rate(5 minutes) or at(2026-12-24T18:00:00).","type":"string"}
        zone: {"description":"Time zone of the schedule, such as Europe/Berlin (default UTC).","type":"string"}
        jitter_ms: {"description":"Maximum random delay added to each run (at most 24h).","maximum":86400000,"minimum":0,"type":"integer"}
        misfire: {"description":"What to do with missed runs (once, skip, all; default once).","enum":["once","skip","all"],"type":"string"}
        no_overlap: {"description":"Skip a run while the previous one is still running.","type":"boolean"}
        input: {"description":"JSON text to send instead of a description of the run.","type":"string"}
        route: {"description":"Requests to serve: [METHOD ]PATH, or $default for all that match no other route.","type":"string"}
        domains: {"description":"Host names to serve routes on, instead of under /app/APP; a function deployed without a route gets a public one.","items":{"type":"string"},"type":"array"}
        auth: {"description":"Whether requests need a token, nothing or a signature (private, public, webhook; default private).","enum":["private","public","webhook"],"type":"string"}
        webhook: {"description":"Signature scheme of the webhook (github, stripe, slack, hmac).","enum":["github","stripe","slack","hmac"],"type":"string"}
        webhook_secret: {"description":"Environment variables of the function that hold the signing keys.","items":{"type":"string"},"type":"array"}
        webhook_header: {"description":"Header that carries an hmac signature.","type":"string"}
        cors: {"description":"Origins that may send cross-origin requests, or * for all.","items":{"type":"string"},"type":"array"}
        cors_methods: {"description":"Methods allowed in cross-origin requests.","items":{"type":"string"},"type":"array"}
        cors_headers: {"description":"Headers allowed in cross-origin requests.","items":{"type":"string"},"type":"array"}
        cors_expose: {"description":"Response headers that other origins may read.","items":{"type":"string"},"type":"array"}
        cors_credentials: {"description":"Allow credentials in cross-origin requests.","type":"boolean"}
        cors_max_age_ms: {"description":"How long browsers may cache a preflight response (at least 1s; at most 8760h).","maximum":31536000000,"minimum":1000,"type":"integer"}
        static_dir: {"description":"Folder of the function's package to serve files from, instead of calling it.","type":"string"}
        static_bucket: {"description":"Bucket to serve files from, as NAME or NAME/PREFIX.","type":"string"}
        static_index: {"description":"File to serve for a folder (default index.html).","type":"string"}
        static_fallback: {"description":"File to serve instead of a 404, for single-page apps.","type":"string"}
        static_max_age_ms: {"description":"How long clients may cache a file without revalidating it (at least 1s; at most 8760h).","maximum":31536000000,"minimum":1000,"type":"integer"}
        response_status: {"description":"Status of a static response, sent instead of calling a function (at least 200; at most 599).","maximum":599,"minimum":200,"type":"integer"}
        response_headers: {"additionalProperties":{"type":"string"},"description":"Headers of the static response.","type":"object"}
        response_body: {"description":"Body of the static response.","type":"string"}
        payload: {"description":"Version of the lambda format; handlers for API Gateway's REST APIs need 1.0 (default 2.0) (1.0, 2.0).","enum":["1.0","2.0"],"type":"string"}
        async: {"description":"Use the function's queue of asynchronous calls.","type":"boolean"}
        # End generated settings.
    Trigger:
      type: object
      required: [app, name, revision, created, updated]
      properties:
        app: {type: string}
        name: {type: string}
        # Begin generated trigger settings.
        function: {"description":"Function to call: NAME[:QUALIFIER], or endpoint/NAME.","type":"string"}
        queue: {"description":"Name of the queue that supplies the events.","type":"string"}
        pattern: {"description":"EventBridge pattern that an event must match.","type":["object","boolean"]}
        batch: {"description":"Maximum number of events per call (default 1; at most 10000).","maximum":10000,"minimum":1,"type":"integer"}
        window_ms: {"description":"How long to wait for a batch to fill (at most 5m).","maximum":300000,"minimum":0,"type":"integer"}
        format: {"description":"Event format that the function receives; auto means lambda for the lambda runtime, and raw otherwise (auto, raw, lambda, cloudevents, google; default auto).","enum":["auto","raw","lambda","cloudevents","google"],"type":"string"}
        max_concurrency: {"description":"Maximum number of events in progress across the cluster (at most 1000000).","maximum":1000000,"minimum":1,"type":"integer"}
        attempts: {"description":"Number of attempts before an event is dead-lettered (default 3; at most 1000).","maximum":1000,"minimum":1,"type":"integer"}
        min_backoff_ms: {"description":"Minimum delay before a retry (default 10s; at most 24h).","maximum":86400000,"minimum":0,"type":"integer"}
        max_backoff_ms: {"description":"Maximum delay before a retry (default 2m; at most 24h).","maximum":86400000,"minimum":0,"type":"integer"}
        max_age_ms: {"description":"Age at which an event is dead-lettered (default 6h; at most 8760h).","maximum":31536000000,"minimum":0,"type":"integer"}
        on_success: {"description":"Destination for a record of each processed event: KIND/NAME or a URL.","type":"string"}
        on_failure: {"description":"Destination for a record of each failed event: KIND/NAME or a URL.","type":"string"}
        schema: {"description":"JSON Schema that each event must satisfy.","type":["object","boolean"]}
        disabled: {"description":"Create the trigger in the disabled state.","type":"boolean"}
        description: {"description":"Free-form description.","type":"string"}
        topic: {"description":"Name of the topic that supplies the events.","type":"string"}
        start: {"description":"Where the subscription starts: now, all or an RFC 3339 time (default now).","type":"string"}
        bus: {"description":"Name of the bus that supplies the events.","type":"string"}
        stream: {"description":"Name of the stream that supplies the events.","type":"string"}
        bucket: {"description":"Name of the bucket that supplies the events.","type":"string"}
        prefix: {"description":"Match only keys with this prefix.","type":"string"}
        suffix: {"description":"Match only keys with this suffix.","type":"string"}
        changes: {"description":"Match only these types of change (created, removed).","items":{"enum":["created","removed"],"type":"string"},"type":"array"}
        table: {"description":"Name of the table that supplies the events.","type":"string"}
        kafka: {"description":"Topic that supplies the events, as CONNECTION/TOPIC.","type":"string"}
        jetstream: {"description":"Stream that supplies the events, as CONNECTION/STREAM.","type":"string"}
        postgres: {"description":"Name of the postgres that supplies the events.","type":"string"}
        schedule: {"description":"When to run: a cron expression, rate(5 minutes) or at(2026-12-24T18:00:00).","type":"string"}
        zone: {"description":"Time zone of the schedule, such as Europe/Berlin (default UTC).","type":"string"}
        jitter_ms: {"description":"Maximum random delay added to each run (at most 24h).","maximum":86400000,"minimum":0,"type":"integer"}
        misfire: {"description":"What to do with missed runs (once, skip, all; default once).","enum":["once","skip","all"],"type":"string"}
        no_overlap: {"description":"Skip a run while the previous one is still running.","type":"boolean"}
        input: {"description":"JSON text to send instead of a description of the run.","type":"string"}
        route: {"description":"Requests to serve: [METHOD ]PATH, or $default for all that match no other route.","type":"string"}
        domains: {"description":"Host names to serve routes on, instead of under /app/APP; a function deployed without a route gets a public one.","items":{"type":"string"},"type":"array"}
        auth: {"description":"Whether requests need a token, nothing or a signature (private, public, webhook; default private).","enum":["private","public","webhook"],"type":"string"}
        webhook: {"description":"Signature scheme of the webhook (github, stripe, slack, hmac).","enum":["github","stripe","slack","hmac"],"type":"string"}
        webhook_secret: {"description":"Environment variables of the function that hold the signing keys.","items":{"type":"string"},"type":"array"}
        webhook_header: {"description":"Header that carries an hmac signature.","type":"string"}
        cors: {"description":"Origins that may send cross-origin requests, or * for all.","items":{"type":"string"},"type":"array"}
        cors_methods: {"description":"Methods allowed in cross-origin requests.","items":{"type":"string"},"type":"array"}
        cors_headers: {"description":"Headers allowed in cross-origin requests.","items":{"type":"string"},"type":"array"}
        cors_expose: {"description":"Response headers that other origins may read.","items":{"type":"string"},"type":"array"}
        cors_credentials: {"description":"Allow credentials in cross-origin requests.","type":"boolean"}
        cors_max_age_ms: {"description":"How long browsers may cache a preflight response (at least 1s; at most 8760h).","maximum":31536000000,"minimum":1000,"type":"integer"}
        static_dir: {"description":"Folder of the function's package to serve files from, instead of calling it.","type":"string"}
        static_bucket: {"description":"Bucket to serve files from, as NAME or NAME/PREFIX.","type":"string"}
        static_index: {"description":"File to serve for a folder (default index.html).","type":"string"}
        static_fallback: {"description":"File to serve instead of a 404, for single-page apps.","type":"string"}
        static_max_age_ms: {"description":"How long clients may cache a file without revalidating it (at least 1s; at most 8760h).","maximum":31536000000,"minimum":1000,"type":"integer"}
        response_status: {"description":"Status of a static response, sent instead of calling a function (at least 200; at most 599).","maximum":599,"minimum":200,"type":"integer"}
        response_headers: {"additionalProperties":{"type":"string"},"description":"Headers of the static response.","type":"object"}
        response_body: {"description":"Body of the static response.","type":"string"}
        payload: {"description":"Version of the lambda format; handlers for API Gateway's REST APIs need 1.0 (default 2.0) (1.0, 2.0).","enum":["1.0","2.0"],"type":"string"}
        async: {"description":"Use the function's queue of asynchronous calls.","type":"boolean"}
        # End generated settings.
        revision: {type: integer, minimum: 0}
        created: {type: string, format: date-time}
        updated: {type: string, format: date-time}
        last: {type: string, format: date-time, description: When a schedule last ran}
        next: {type: string, format: date-time, description: When a schedule runs next}
        warnings: {type: array, items: {type: string}}
    Switch:
      type: object
      required: [on]
      properties:
        on: {type: boolean}
    Event:
      type: object
      properties:
        id: {type: string}
        key: {type: string}
        content_type: {type: string}
        attributes: {type: object, additionalProperties: {type: string}}
        text: {type: string}
        bytes: {type: string, contentEncoding: base64}
        size: {type: integer, minimum: 0}
        time: {type: string, format: date-time}
    Publication:
      type: object
      properties:
        id: {type: string}
        key: {type: string}
        content_type: {type: string}
        attributes: {type: object, additionalProperties: {type: string}}
        text: {type: string}
        bytes: {type: string, contentEncoding: base64}
        size: {type: integer, minimum: 0}
        time: {type: string, format: date-time}
        delay_ms: {type: integer, minimum: 0}
        dedup: {type: string}
    PublishRequest:
      type: object
      required: [events]
      properties:
        events: {type: array, items: {$ref: "#/components/schemas/Publication"}}
    Published:
      type: object
      required: [id, position]
      properties:
        id: {type: string}
        position: {type: integer, minimum: 0}
        duplicate: {type: boolean}
    StreamRecords:
      type: object
      required: [items, next]
      properties:
        items: {type: array, items: {$ref: "#/components/schemas/StreamRecord"}}
        next: {type: integer, minimum: 0}
    ReceiveRequest:
      type: object
      properties:
        max: {type: integer, minimum: 0}
        wait_ms: {type: integer, minimum: 0}
        visibility_timeout_ms: {type: integer, minimum: 0}
    Received:
      type: object
      required: [lease, attempt, until]
      properties:
        lease: {type: string}
        attempt: {type: integer, minimum: 0}
        until: {type: string, format: date-time}
        reason: {type: string}
        id: {type: string}
        key: {type: string}
        content_type: {type: string}
        attributes: {type: object, additionalProperties: {type: string}}
        text: {type: string}
        bytes: {type: string, contentEncoding: base64}
        size: {type: integer, minimum: 0}
        time: {type: string, format: date-time}
    SettleRequest:
      type: object
      required: [leases]
      properties:
        leases: {type: array, items: {$ref: "#/components/schemas/Settlement"}}
    Settlement:
      type: object
      required: [lease, verdict]
      properties:
        lease: {type: string}
        verdict: {type: string, enum: [done, retry, release, dead]}
        delay_ms: {type: integer, minimum: 0}
        reason: {type: string}
    Item:
      type: object
      required: [key, revision, modified]
      properties:
        key: {type: string}
        text: {type: string, description: The value if it is UTF-8}
        bytes: {type: string, format: byte, description: Any other value}
        revision: {type: integer, minimum: 1}
        modified: {type: string, format: date-time}
        expires: {type: string, format: date-time}
    Items:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: "#/components/schemas/Item"}}
        more: {type: boolean, description: There is another page}
    Revision:
      type: object
      required: [revision]
      properties:
        revision: {type: integer, minimum: 1}
    Backlog:
      type: object
      required: [queues, streams]
      properties:
        queues: {type: array, items: {$ref: "#/components/schemas/QueueStatus"}}
        streams: {type: array, items: {$ref: "#/components/schemas/StreamStatus"}}
    QueueStatus:
      type: object
      required: [kind, name, ready, delayed, leased, dead, bytes]
      properties:
        kind: {type: string}
        name: {type: string}
        ready: {type: integer, minimum: 0}
        delayed: {type: integer, minimum: 0}
        leased: {type: integer, minimum: 0}
        dead: {type: integer, minimum: 0}
        bytes: {type: integer, minimum: 0}
        oldest: {type: string, format: date-time}
    StreamStatus:
      type: object
      required: [kind, name, first, last, bytes]
      properties:
        kind: {type: string}
        name: {type: string}
        first: {type: integer, minimum: 0}
        last: {type: integer, minimum: 0}
        bytes: {type: integer, minimum: 0}
        triggers: {type: object, additionalProperties: {type: integer}}
    StoredEvent:
      type: object
      required: [seq, attempt, state]
      properties:
        seq: {type: integer, minimum: 0}
        attempt: {type: integer, minimum: 0}
        state: {type: string, enum: [ready, delayed, leased, dead]}
        not_before: {type: string, format: date-time}
        reason: {type: string}
        node: {type: string}
        id: {type: string}
        key: {type: string}
        content_type: {type: string}
        attributes: {type: object, additionalProperties: {type: string}}
        text: {type: string}
        bytes: {type: string, contentEncoding: base64}
        size: {type: integer, minimum: 0}
        time: {type: string, format: date-time}
    StoredEvents:
      type: object
      required: [items]
      properties:
        items: {type: array, items: {$ref: "#/components/schemas/StoredEvent"}}
        more: {type: boolean}
    Selection:
      type: object
      properties:
        seqs: {type: array, items: {type: integer}}
        dead: {type: boolean}
    Moved:
      type: object
      required: [moved]
      properties:
        moved: {type: integer, minimum: 0}
    StreamRecord:
      type: object
      required: [position]
      properties:
        position: {type: integer, minimum: 0}
        id: {type: string}
        key: {type: string}
        content_type: {type: string}
        attributes: {type: object, additionalProperties: {type: string}}
        text: {type: string}
        bytes: {type: string, contentEncoding: base64}
        size: {type: integer, minimum: 0}
        time: {type: string, format: date-time}
    ReplayRequest:
      type: object
      required: [from]
      properties:
        from: {type: string, description: "all, or a time"}
