Transform: AWS::Serverless-2016-10-31
Resources:
  Notes: {Type: AWS::Serverless::SimpleTable}
  Secrets: {Type: AWS::Serverless::SimpleTable}
  Jobs: {Type: AWS::SQS::Queue}
  Files: {Type: AWS::S3::Bucket}
  Gateway:
    Type: AWS::IAM::Role
    Properties:
      Policies:
        - PolicyName: api
          PolicyDocument:
            Statement:
              - {Effect: Allow, Action: [dynamodb:PutItem, dynamodb:GetItem], Resource: !GetAtt Notes.Arn}
              - {Effect: Allow, Action: [sqs:SendMessage, sqs:ReceiveMessage], Resource: !GetAtt Jobs.Arn}
              - {Effect: Allow, Action: [s3:PutObject, s3:GetObject], Resource: !Sub "${Files.Arn}/*"}
  Greet:
    Type: AWS::Serverless::Function
    Properties:
      Runtime: nodejs20.x
      Handler: index.handler
      Timeout: 30
      InlineCode: |
        exports.handler = async ({ name }) => {
          if (name === 'nobody') throw new Error('[404] no such person');
          return { greeting: 'hello ' + name };
        };
  Queueing:
    Type: AWS::Serverless::HttpApi
    Properties:
      DefinitionBody:
        paths:
          /jobs:
            post:
              x-amazon-apigateway-integration:
                type: aws_proxy
                integrationSubtype: SQS-SendMessage
                credentials: !GetAtt Gateway.Arn
                payloadFormatVersion: "1.0"
                requestParameters: {QueueUrl: !Ref Jobs, MessageBody: $request.body.task}
  Rest:
    Type: AWS::Serverless::Api
    Properties:
      StageName: prod
      DefinitionBody:
        paths:
          /next:
            get:
              x-amazon-apigateway-integration:
                type: aws
                httpMethod: POST
                uri: !Sub arn:aws:apigateway:${AWS::Region}:sqs:path/${AWS::AccountId}/${Jobs.QueueName}
                credentials: !GetAtt Gateway.Arn
                requestParameters:
                  integration.request.querystring.Action: "'ReceiveMessage'"
                  integration.request.querystring.WaitTimeSeconds: "'20'"
                responses:
                  default:
                    statusCode: 200
                    responseTemplates:
                      text/plain: $input.path('$.ReceiveMessageResponse.ReceiveMessageResult.messages[0].Body')
          /tables/{table}/{id}:
            put:
              x-amazon-apigateway-integration:
                type: aws
                httpMethod: POST
                uri: !Sub arn:aws:apigateway:${AWS::Region}:dynamodb:action/PutItem
                credentials: !GetAtt Gateway.Arn
                requestTemplates:
                  text/plain: |
                    {"TableName": "$input.params('table')",
                     "Item": {"id": {"S": "$input.params('id')"}, "text": {"S": $input.json('$.text')}}}
                responses:
                  default: {statusCode: 201}
                  4\d\d: {statusCode: 403}
            get:
              x-amazon-apigateway-integration:
                type: aws
                httpMethod: POST
                uri: !Sub arn:aws:apigateway:${AWS::Region}:dynamodb:action/GetItem
                credentials: !GetAtt Gateway.Arn
                requestTemplates:
                  text/plain: |
                    {"TableName": "$input.params('table')", "Key": {"id": {"S": "$input.params('id')"}}}
                responses:
                  default:
                    statusCode: 200
                    responseTemplates: {text/plain: "$input.path('$.Item.text.S')"}
          /files/{key+}:
            x-amazon-apigateway-any-method:
              x-amazon-apigateway-integration:
                type: aws
                httpMethod: ANY
                uri: !Sub arn:aws:apigateway:${AWS::Region}:s3:path/${Files}/{key}
                credentials: !GetAtt Gateway.Arn
                requestParameters: {integration.request.path.key: method.request.path.key}
                responses:
                  default: {statusCode: 200}
          /greet/{name}:
            get:
              x-amazon-apigateway-integration:
                type: aws
                httpMethod: POST
                uri: !Sub arn:aws:apigateway:${AWS::Region}:lambda:path/2015-03-31/functions/${Greet.Arn}/invocations
                requestTemplates:
                  text/plain: |
                    {"name": "$input.params('name')"}
                responses:
                  default:
                    statusCode: 200
                    responseTemplates: {text/plain: "$input.path('$.greeting')"}
                  \[404\].*:
                    statusCode: 404
                    responseTemplates: {text/plain: "$input.path('$.errorMessage')"}
