AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Globals:
  Function:
    Runtime: python3.11
    CodeUri: src/
    Handler: app.record
    Timeout: 30
    Environment:
      Variables: {SEEN: !Ref Seen}
Resources:
  Seen: {Type: AWS::Serverless::SimpleTable}
  Dead: {Type: AWS::SQS::Queue}
  Jobs:
    Type: AWS::SQS::Queue
    Properties:
      RedrivePolicy: {deadLetterTargetArn: !GetAtt Dead.Arn, maxReceiveCount: 2}
  News: {Type: AWS::SNS::Topic}
  Bus:
    Type: AWS::Events::EventBus
    Properties: {Name: orders}
  Files: {Type: AWS::S3::Bucket}
  Clicks:
    Type: AWS::Kinesis::Stream
    Properties: {ShardCount: 1}
  Items:
    Type: AWS::DynamoDB::Table
    Properties:
      KeySchema: [{AttributeName: id, KeyType: HASH}]
      AttributeDefinitions: [{AttributeName: id, AttributeType: S}]
      BillingMode: PAY_PER_REQUEST
      StreamSpecification: {StreamViewType: NEW_IMAGE}
  Http:
    Type: AWS::Serverless::HttpApi
    Properties:
      Auth:
        Authorizers:
          login:
            IdentitySource: $request.header.Authorization
            JwtConfiguration: {issuer: "https://login.example.com", audience: [shop]}

  Front:
    Type: AWS::Serverless::Function
    Properties:
      FunctionName: front
      Handler: app.front
      Environment:
        Variables:
          QUEUE: !Ref Jobs
          TOPIC: !Ref News
          BUS: !Ref Bus
          BUCKET: !Ref Files
          STREAM: !Ref Clicks
          TABLE: !Ref Items
          TASK: !Ref Task
      Policies:
        - DynamoDBCrudPolicy: {TableName: !Ref Seen}
        - SQSSendMessagePolicy: {QueueName: !GetAtt Jobs.QueueName}
        - SNSPublishMessagePolicy: {TopicName: !GetAtt News.TopicName}
        - EventBridgePutEventsPolicy: {EventBusName: !Ref Bus}
        - S3WritePolicy: {BucketName: !Ref Files}
        - KinesisCrudPolicy: {StreamName: !Ref Clicks}
        - DynamoDBWritePolicy: {TableName: !Ref Items}
        - LambdaInvokePolicy: {FunctionName: !Ref Task}
      Events:
        Send: {Type: Api, Properties: {Method: post, Path: "/send/{to}"}}
        Seen: {Type: Api, Properties: {Method: get, Path: /seen}}
        Partner: {Type: Api, Properties: {Method: post, Path: "/partner/{to}", Auth: {ApiKeyRequired: true}}}
  Web:
    Type: AWS::Serverless::Function
    Properties:
      FunctionName: web
      Policies: [DynamoDBWritePolicy: {TableName: !Ref Seen}]
      FunctionUrlConfig: {AuthType: NONE}
      Events:
        Item: {Type: HttpApi, Properties: {ApiId: !Ref Http, Method: post, Path: "/items/{id}"}}
  Guarded:
    Type: AWS::Serverless::Function
    Properties:
      FunctionName: guarded
      Policies: [DynamoDBWritePolicy: {TableName: !Ref Seen}]
      Events:
        Admin: {Type: HttpApi, Properties: {ApiId: !Ref Http, Method: post, Path: /items/admin, Auth: {Authorizer: login}}}
  Worker:
    Type: AWS::Serverless::Function
    Properties:
      FunctionName: worker
      Handler: app.work
      Policies: [DynamoDBWritePolicy: {TableName: !Ref Seen}]
      Events:
        Jobs: {Type: SQS, Properties: {Queue: !GetAtt Jobs.Arn, BatchSize: 1}}
        News: {Type: SNS, Properties: {Topic: !Ref News}}
        Orders: {Type: EventBridgeRule, Properties: {EventBusName: !Ref Bus, Pattern: {source: [shop], detail-type: [ordered]}}}
        Tick: {Type: Schedule, Properties: {Schedule: rate(1 minute)}}
        Clicks: {Type: Kinesis, Properties: {Stream: !GetAtt Clicks.Arn, StartingPosition: TRIM_HORIZON}}
        Files:
          Type: S3
          Properties:
            Bucket: !Ref Files
            Events: s3:ObjectCreated:*
            Filter: {S3Key: {Rules: [{Name: suffix, Value: .txt}]}}
        Items:
          Type: DynamoDB
          Properties:
            Stream: !GetAtt Items.StreamArn
            StartingPosition: TRIM_HORIZON
            FilterCriteria:
              Filters: [Pattern: '{"dynamodb": {"NewImage": {"kind": {"S": ["egg"]}}}}']
  Task:
    Type: AWS::Serverless::Function
    Properties:
      FunctionName: task
      Handler: app.work
      Policies: [DynamoDBWritePolicy: {TableName: !Ref Seen}]
      EventInvokeConfig:
        MaximumRetryAttempts: 0
        DestinationConfig:
          OnSuccess: {Type: Lambda, Destination: !GetAtt Last.Arn}
          OnFailure: {Type: SQS, Destination: !GetAtt Dead.Arn}
  Last:
    Type: AWS::Serverless::Function
    Properties:
      FunctionName: last
      Policies: [DynamoDBWritePolicy: {TableName: !Ref Seen}]
      Events:
        Dead: {Type: SQS, Properties: {Queue: !GetAtt Dead.Arn, BatchSize: 1}}
