AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: A shop that uses every trigger.

Parameters:
  Stage: {Type: String, Default: dev, AllowedValues: [dev, prod]}
  StripeKey: {Type: String, NoEcho: true, Default: sk_test_hunter2}
Mappings:
  Sizes: {dev: {Memory: 512}, prod: {Memory: 2048}}
Conditions:
  IsProd: !Equals [!Ref Stage, prod]

Globals:
  Function:
    Runtime: python3.13
    CodeUri: src/
    Layers: [!Ref Shared]
    Environment:
      Variables:
        ORDERS: !Ref Orders
        LEVEL: !If [IsProd, info, debug]

Resources:
  Shared:
    Type: AWS::Serverless::LayerVersion
    Properties: {ContentUri: layer/, CompatibleRuntimes: [python3.13]}
  Orders:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: !Sub orders-${Stage}
      ProvisionedThroughput: {ReadCapacityUnits: 5, WriteCapacityUnits: 5}
      AttributeDefinitions:
        - {AttributeName: id, AttributeType: S}
        - {AttributeName: placed, AttributeType: N}
        - {AttributeName: phase, AttributeType: S}
      KeySchema: [{AttributeName: id, KeyType: HASH}]
      GlobalSecondaryIndexes:
        - IndexName: byPhase
          KeySchema: [{AttributeName: placed, KeyType: RANGE}, {AttributeName: phase, KeyType: HASH}]
          Projection: {ProjectionType: KEYS_ONLY}
      StreamSpecification: {StreamViewType: NEW_IMAGE}
      TimeToLiveSpecification: {AttributeName: until, Enabled: true}
  Packing:
    Type: AWS::SQS::Queue
    Properties:
      VisibilityTimeout: 60
      RedrivePolicy: {deadLetterTargetArn: !GetAtt Lost.Arn, maxReceiveCount: 4}
  Lost: {Type: AWS::SQS::Queue}
  Sales: {Type: AWS::SNS::Topic}
  LargeSales:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: !Ref Sales
      Protocol: sqs
      Endpoint: !GetAtt Packing.Arn
      FilterPolicy: {size: [large]}
  Photos:
    Type: AWS::S3::Bucket
    Properties:
      NotificationConfiguration: {EventBridgeConfiguration: {EventBridgeEnabled: true}}
      VersioningConfiguration: {Status: Enabled}
  Clicks:
    Type: AWS::Kinesis::Stream
    Properties: {ShardCount: 2, RetentionPeriodHours: 48}
  Bus:
    Type: AWS::Events::EventBus
    Properties: {Name: shop}
  Refunds:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref Bus
      EventPattern: {detail-type: [refund]}
      Targets: [{Id: queue, Arn: !GetAtt Lost.Arn}]
  Alarm:
    Type: AWS::CloudWatch::Alarm
    Properties: {MetricName: Errors}
  Audit:
    Type: AWS::SQS::Queue
    Condition: IsProd

  Rest:
    Type: AWS::Serverless::Api
    Properties:
      StageName: !Ref Stage
      Cors: {AllowOrigin: "'https://shop.example'", AllowHeaders: "'Content-Type,Authorization,X-Cart'"}
      Auth:
        DefaultAuthorizer: Customers
        Authorizers:
          Customers:
            FunctionArn: !GetAtt Check.Arn
            Identity: {Header: X-Token}
  Http:
    Type: AWS::Serverless::HttpApi
    Properties:
      Auth:
        Authorizers:
          Staff:
            IdentitySource: $request.header.Authorization
            JwtConfiguration: {issuer: "https://login.example", audience: [shop, office]}

  Check:
    Type: AWS::Serverless::Function
    Properties: {Handler: app.check}
  Front:
    Type: AWS::Serverless::Function
    Properties:
      Handler: app.front
      Timeout: 30
      MemorySize: !FindInMap [Sizes, !Ref Stage, Memory]
      Environment:
        Variables: {STRIPE_KEY: !Ref StripeKey, QUEUE: !Ref Packing}
      Policies:
        - DynamoDBCrudPolicy: {TableName: !Ref Orders}
        - Statement:
            - {Effect: Allow, Action: "s3:PutObject", Resource: !Sub "${Photos.Arn}/in/*"}
            - {Effect: Allow, Action: ["sns:Publish", "ses:SendEmail"], Resource: !Ref Sales}
      Events:
        Menu:
          Type: Api
          Properties: {RestApiId: !Ref Rest, Path: /menu, Method: get, Auth: {Authorizer: NONE}}
        Order:
          Type: Api
          Properties: {RestApiId: !Ref Rest, Path: "/orders/{id}", Method: put}
        Partners:
          Type: Api
          Properties: {RestApiId: !Ref Rest, Path: /prices, Method: get, Auth: {Authorizer: NONE, ApiKeyRequired: true}}
        Report:
          Type: HttpApi
          Properties: {ApiId: !Ref Http, Path: /report, Method: get, Auth: {Authorizer: Staff, AuthorizationScopes: [read]}}
  Worker:
    Type: AWS::Serverless::Function
    Connectors:
      Events:
        Properties: {Destination: {Id: Bus}, Permissions: [Write]}
    Properties:
      Handler: app.work
      ReservedConcurrentExecutions: 5
      FunctionUrlConfig: {AuthType: NONE}
      EventInvokeConfig:
        MaximumRetryAttempts: 0
        DestinationConfig:
          OnFailure: {Type: SNS, Destination: !Ref Sales}
      Events:
        Pack:
          Type: SQS
          Properties: {Queue: !GetAtt Packing.Arn, FunctionResponseTypes: [ReportBatchItemFailures]}
        Paid:
          Type: DynamoDB
          Properties:
            Stream: !GetAtt Orders.StreamArn
            StartingPosition: LATEST
            FilterCriteria:
              Filters:
                - Pattern: '{"eventName": ["MODIFY"], "dynamodb": {"NewImage": {"phase": {"S": ["paid"]}}}}'
        Count:
          Type: Kinesis
          Properties: {Stream: !GetAtt Clicks.Arn, StartingPosition: TRIM_HORIZON, MaximumRetryAttempts: 2}
        Resize:
          Type: S3
          Properties:
            Bucket: !Ref Photos
            Events: s3:ObjectCreated:*
            Filter: {S3Key: {Rules: [{Name: prefix, Value: in/}]}}
        Sold:
          Type: SNS
          Properties: {Topic: !Ref Sales, FilterPolicyScope: MessageBody, FilterPolicy: {total: [{numeric: [">", 100]}]}}
        Removed:
          Type: EventBridgeRule
          Properties: {Pattern: {source: [aws.s3], detail-type: [Object Deleted]}}
        Nightly:
          Type: ScheduleV2
          Properties: {ScheduleExpression: "cron(0 2 * * ? *)", ScheduleExpressionTimezone: Europe/Berlin, Input: '{"full": true}'}

Outputs:
  Address:
    Value: !Sub https://${Rest}.execute-api.${AWS::Region}.amazonaws.com/${Stage}
