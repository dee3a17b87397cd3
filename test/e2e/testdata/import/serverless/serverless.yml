service: shop
configValidationMode: error
package:
  patterns: ["!**", "src/**"]
provider:
  name: aws
  runtime: python3.11
  memorySize: 256
  timeout: 29
  environment: {SEEN: !Ref Seen}
  apiGateway: {apiKeys: [partner]}
  httpApi:
    authorizers:
      login: {type: jwt, identitySource: $request.header.Authorization, issuerUrl: "https://login.example.com", audience: [shop]}
  iam:
    role:
      statements:
        - {Effect: Allow, Action: ["dynamodb:PutItem", "dynamodb:Scan"], Resource: [!GetAtt Seen.Arn, !GetAtt Items.Arn]}
        - {Effect: Allow, Action: "sqs:SendMessage", Resource: !GetAtt Jobs.Arn}
        - {Effect: Allow, Action: "sns:Publish", Resource: !Sub "arn:aws:sns:${AWS::Region}:${AWS::AccountId}:news"}
        - {Effect: Allow, Action: "events:PutEvents", Resource: !Sub "arn:aws:events:${AWS::Region}:${AWS::AccountId}:event-bus/orders"}
        - {Effect: Allow, Action: "s3:PutObject", Resource: "arn:aws:s3:::shop-files/*"}
        - {Effect: Allow, Action: "kinesis:PutRecord", Resource: !GetAtt Clicks.Arn}
        - {Effect: Allow, Action: "lambda:InvokeFunction", Resource: !Sub "arn:aws:lambda:${AWS::Region}:${AWS::AccountId}:function:task"}

functions:
  front:
    name: front
    handler: src/app.front
    environment:
      QUEUE: !Ref Jobs
      TOPIC: !Ref SNSTopicNews
      BUS: orders
      BUCKET: shop-files
      STREAM: !Ref Clicks
      TABLE: !Ref Items
      TASK: task
    events:
      - http: POST /send/{to}
      - http: GET /seen
      - http: {method: POST, path: "/partner/{to}", private: true}
  web:
    name: web
    handler: src/app.record
    url: true
    events:
      - httpApi: POST /items/{id}
  guarded:
    name: guarded
    handler: src/app.record
    events:
      - httpApi: {method: POST, path: /items/admin, authorizer: {name: login}}
  worker:
    name: worker
    handler: src/app.work
    events:
      - sqs: {arn: !GetAtt Jobs.Arn, batchSize: 1}
      - sns: news
      - eventBridge: {eventBus: orders, pattern: {source: [shop], detail-type: [ordered]}}
      - schedule: rate(1 minute)
      - s3: {bucket: shop-files, event: "s3:ObjectCreated:*", rules: [suffix: .txt]}
      - stream: {type: kinesis, arn: !GetAtt Clicks.Arn}
      - stream: {type: dynamodb, arn: !GetAtt Items.StreamArn, filterPatterns: [dynamodb: {NewImage: {kind: {S: [egg]}}}]}
  task:
    name: task
    handler: src/app.work
    maximumRetryAttempts: 0
    destinations:
      onSuccess: last
      onFailure: {type: sqs, arn: !GetAtt Dead.Arn}
  last:
    name: last
    handler: src/app.record
    events:
      - sqs: {arn: !GetAtt Dead.Arn, batchSize: 1}

resources:
  Resources:
    Dead: {Type: AWS::SQS::Queue}
    Jobs:
      Type: AWS::SQS::Queue
      Properties:
        RedrivePolicy: {deadLetterTargetArn: !GetAtt Dead.Arn, maxReceiveCount: 2}
    Clicks:
      Type: AWS::Kinesis::Stream
      Properties: {ShardCount: 1}
    Seen:
      Type: AWS::DynamoDB::Table
      Properties:
        KeySchema: [{AttributeName: id, KeyType: HASH}]
        AttributeDefinitions: [{AttributeName: id, AttributeType: S}]
        BillingMode: PAY_PER_REQUEST
    Items:
      Type: AWS::DynamoDB::Table
      Properties:
        KeySchema: [{AttributeName: id, KeyType: HASH}]
        AttributeDefinitions: [{AttributeName: id, AttributeType: S}]
        BillingMode: PAY_PER_REQUEST
        StreamSpecification: {StreamViewType: NEW_IMAGE}
