Transform: AWS::Serverless-2016-10-31
Globals:
  Function:
    Runtime: python3.11
    CodeUri: src
    Timeout: 30
    Environment:
      Variables:
        TABLE: !Ref Clients
        ENDPOINT: !Sub https://${Chat}.execute-api.${AWS::Region}.amazonaws.com/${Stage}
Resources:
  Clients: {Type: AWS::Serverless::SimpleTable}
  Check: {Type: AWS::Serverless::Function, Properties: {Handler: app.check}}
  Say:
    Type: AWS::Serverless::Function
    Properties:
      Handler: app.say
      Policies:
        - DynamoDBReadPolicy: {TableName: !Ref Clients}
        - Statement:
            - Effect: Allow
              Action: execute-api:ManageConnections
              Resource: !Sub arn:aws:execute-api:${AWS::Region}:${AWS::AccountId}:${Chat}/*
  Whisper: {Type: AWS::Serverless::Function, Properties: {Handler: app.whisper}}
  Gateway:
    Type: AWS::IAM::Role
    Properties:
      Policies:
        - PolicyName: clients
          PolicyDocument:
            Statement:
              - {Effect: Allow, Action: [dynamodb:PutItem, dynamodb:DeleteItem], Resource: !GetAtt Clients.Arn}
  Chat:
    Type: AWS::ApiGatewayV2::Api
    Properties: {Name: chat, ProtocolType: WEBSOCKET, RouteSelectionExpression: $request.body.action}
  Stage: {Type: AWS::ApiGatewayV2::Stage, Properties: {ApiId: !Ref Chat, StageName: prod, AutoDeploy: true}}
  Key:
    Type: AWS::ApiGatewayV2::Authorizer
    Properties:
      ApiId: !Ref Chat
      Name: key
      AuthorizerType: REQUEST
      AuthorizerUri: !Sub arn:aws:apigateway:${AWS::Region}:lambda:path/2015-03-31/functions/${Check.Arn}/invocations
      IdentitySource: [route.request.querystring.user]
  Connect:
    Type: AWS::ApiGatewayV2::Route
    Properties: {ApiId: !Ref Chat, RouteKey: $connect, AuthorizationType: CUSTOM, AuthorizerId: !Ref Key, Target: !Sub "integrations/${Remember}"}
  Remember:
    Type: AWS::ApiGatewayV2::Integration
    Properties:
      ApiId: !Ref Chat
      IntegrationType: AWS
      IntegrationMethod: POST
      IntegrationUri: !Sub arn:aws:apigateway:${AWS::Region}:dynamodb:action/PutItem
      CredentialsArn: !GetAtt Gateway.Arn
      TemplateSelectionExpression: \$default
      RequestTemplates:
        $default: !Sub '{"TableName": "${Clients}", "Item": {"id": {"S": "$context.connectionId"}}}'
  Remembered:
    Type: AWS::ApiGatewayV2::IntegrationResponse
    Properties: {ApiId: !Ref Chat, IntegrationId: !Ref Remember, IntegrationResponseKey: /200/}
  Disconnect:
    Type: AWS::ApiGatewayV2::Route
    Properties: {ApiId: !Ref Chat, RouteKey: $disconnect, Target: !Sub "integrations/${Forget}"}
  Forget:
    Type: AWS::ApiGatewayV2::Integration
    Properties:
      ApiId: !Ref Chat
      IntegrationType: AWS
      IntegrationMethod: POST
      IntegrationUri: !Sub arn:aws:apigateway:${AWS::Region}:dynamodb:action/DeleteItem
      CredentialsArn: !GetAtt Gateway.Arn
      RequestTemplates:
        application/json: !Sub '{"TableName": "${Clients}", "Key": {"id": {"S": "$context.connectionId"}}}'
  Speech:
    Type: AWS::ApiGatewayV2::Model
    Properties: {ApiId: !Ref Chat, Name: speech, ContentType: application/json, Schema: {type: object, required: [text]}}
  SayRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Chat
      RouteKey: say
      ModelSelectionExpression: $request.body.action
      RequestModels: {say: speech}
      Target: !Sub integrations/${SayIntegration}
  SayIntegration:
    Type: AWS::ApiGatewayV2::Integration
    Properties:
      ApiId: !Ref Chat
      IntegrationType: AWS_PROXY
      IntegrationUri: !Sub arn:aws:apigateway:${AWS::Region}:lambda:path/2015-03-31/functions/${Say.Arn}/invocations
  WhisperRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties: {ApiId: !Ref Chat, RouteKey: whisper, RouteResponseSelectionExpression: $default, Target: !Sub "integrations/${WhisperIntegration}"}
  WhisperResponse:
    Type: AWS::ApiGatewayV2::RouteResponse
    Properties: {ApiId: !Ref Chat, RouteId: !Ref WhisperRoute, RouteResponseKey: $default}
  WhisperIntegration:
    Type: AWS::ApiGatewayV2::Integration
    Properties:
      ApiId: !Ref Chat
      IntegrationType: AWS_PROXY
      IntegrationUri: !Sub arn:aws:apigateway:${AWS::Region}:lambda:path/2015-03-31/functions/${Whisper.Arn}/invocations
