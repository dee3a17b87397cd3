package cloudformation

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/events/pattern"
)

func TestOnlyAnOpenRouteIsPublic(t *testing.T) {
	t.Parallel()
	const operation = "DefinitionBody: {paths: {/a: {get: {%}}}, components: {securitySchemes: {key: {type: apiKey, name: x-api-key, in: header}}}}"
	route := func(api, event, resources string) Input {
		return project("t.yaml", oneFunction("Events: {E: {Type: Api, Properties: {RestApiId: !Ref A, Path: /a, Method: get, "+event+"}}}",
			"A: {Type: AWS::Serverless::Api, Properties: {StageName: p, "+api+"}}, "+resources))
	}
	const mapped = "M: {Type: AWS::ApiGateway::BasePathMapping, Properties: {RestApiId: !Ref A, DomainName: !Ref D}}, " +
		"D: {Type: AWS::ApiGateway::DomainName, Properties: {DomainName: a.example, %}}"
	const foreign = "M: {Type: AWS::ApiGateway::BasePathMapping, Properties: {RestApiId: !Ref A, DomainName: a.example}}"
	fill := func(text, value string) string { return strings.Replace(text, "%", value, 1) }
	const everyone = "Auth: {ResourcePolicy: {CustomStatements: [{Effect: Allow, Principal: '*', Action: 'execute-api:Invoke', Resource: %}]}}"
	const keyAndAuthorizer = "Auth: {ApiKeyRequired: true, DefaultAuthorizer: Z, Authorizers: {Z: {FunctionArn: !GetAtt F.Arn}}}"
	expect(t, route(keyAndAuthorizer, "", ""), "authorizer: F", "authorizerKeyCheck: A-keys", "with the enabled API keys", "!is private")
	for _, open := range []Input{
		route(fill(everyone, "'execute-api:/*/*/*'"), "", ""),
		route("", "", ""),
		route("MethodSettings: [{ThrottlingRateLimit: 5}], EndpointConfiguration: {Type: REGIONAL}", "", ""),
		route("Auth: {DefaultAuthorizer: AWS_IAM}", "Auth: {Authorizer: NONE}", ""),
		route(fill(operation, ""), "", ""),
		route("", "", fill(mapped, "")),
		route("DisableExecuteApiEndpoint: true", "", fill(mapped, "")),
		route("DisableExecuteApiEndpoint: true, Domain: {DomainName: a.example}", "", ""),
		route("", "", foreign),
	} {
		expect(t, open, "auth: public")
	}
	for _, protected := range []Input{
		route("Auth: {DefaultAuthorizer: AWS_IAM}", "", ""),
		route("Auth: {DefaultAuthorizer: Missing}", "", ""),
		route("Auth: {ApiKeyRequired: true}, ApiKeySourceType: AUTHORIZER", "", ""),
		route("Auth: {ApiKeyRequired: true}, DefinitionBody: {x-amazon-apigateway-api-key-source: AUTHORIZER}", "", ""),
		route("Auth: {ApiKeyRequired: true, DefaultAuthorizer: AWS_IAM}", "", ""),
		route("Auth: {ApiKeyRequired: true, ResourcePolicy: {IpRangeWhitelist: [10.0.0.0/8]}}", "", ""),
		route("Auth: {ResourcePolicy: {IpRangeWhitelist: [nonsense]}}", "", ""),
		route("Auth: {ResourcePolicy: {IpRangeWhitelist: []}}", "", ""),
		route("Auth: {ResourcePolicy: {IpRangeWhitelist: [!ImportValue office]}}", "", ""),
		route("Auth: {ResourcePolicy: {IpRangeWhitelist: [192.0.2.0/24], SourceVpcBlacklist: [a]}}", "", ""),
		route("Auth: {ResourcePolicy: {IpRangeWhitelist: [192.0.2.0/24]}, DefaultAuthorizer: Z, Authorizers: {Z: {FunctionArn: !GetAtt F.Arn}}}", "", ""),
		route(fill(everyone, "'execute-api:/*/GET/b'"), "", ""),
		route(fill(everyone, "'execute-api:/other/*/*'"), "", ""),
		route(fill(everyone, "'*', Condition: {IpAddress: {'aws:VpcSourceIp': 10.0.0.0/8}}"), "", ""),
		route(fill(everyone, "'*', Condition: {IpAddress: {'aws:SourceIp': 192.0.2.1}, Bool: {a: b}}"), "", ""),
		route(fill(everyone, "'*', Condition: {DateLessThan: {'aws:CurrentTime': soon}}"), "", ""),
		route(fill(everyone, "'*', Condition: x"), "", ""),
		route(fill(everyone, "'*', NotResource: x"), "", ""),
		route(fill(everyone, "'*'}, {Effect: Deny, Principal: '*', Action: '*', Resource: '*'"), "", ""),
		route(fill(everyone, "'*'}], IpRangeBlacklist: [{a: b"), "", ""),
		route("Auth: {Future: true}", "", ""),
		route("Auth: AWS_IAM", "", ""),
		route("Auth: {DefaultAuthorizer: Z, Authorizers: {Z: {FunctionArn: !GetAtt F.Arn, Identity: {ValidationExpression: x}}}}", "", ""),
		route("ApiKeySourceType: AUTHORIZER, "+keyAndAuthorizer, "", ""),
		route("EndpointConfiguration: PRIVATE", "", ""),
		route("DisableExecuteApiEndpoint: true", "", ""),
		route("DisableExecuteApiEndpoint: true", "", foreign),
		route("Domain: {MutualTlsAuthentication: {TruststoreUri: x}}", "", ""),
		route("DefinitionBody: {x-amazon-apigateway-policy: {Statement: []}}", "", ""),
		route("DefinitionBody: {security: [{sigv4: []}]}", "", ""),
		route("DefinitionUri: {Bucket: b, Key: k}", "", ""),
		route(fill(operation, "security: [{key: []}]"), "Auth: {Authorizer: NONE}", ""),
		route(fill(operation, "x-amazon-apigateway-auth: {type: AWS_IAM}"), "", ""),
		route("", "Auth: {Authorizer: AWS_IAM}", ""),
		route("", "Auth: {ResourcePolicy: {AwsAccountWhitelist: [a]}}", ""),
		route("", "auth: {Authorizer: X}", ""),
		route("", "", "W: {Type: AWS::WAFv2::WebACLAssociation, Properties: {ResourceArn: !Sub '/restapis/${A}/stages/p'}}"),
		route("", "", "W: {Type: AWS::WAFv2::WebACLAssociation, Properties: {ResourceArn: !ImportValue stage}}"),
		route("", "", fill(mapped, "MutualTlsAuthentication: {TruststoreUri: x}")),
		project("t.yaml", oneFunction("FunctionUrlConfig: {AuthType: AWS_IAM}", "")),
		project("t.yaml", oneFunction("", "U: {Type: AWS::Lambda::Url, Properties: {TargetFunctionArn: !Ref F, AuthType: NONE}}")),
	} {
		expect(t, protected, "route:", "is private, because", "!auth: public", "!authorizer:")
	}
	const allowBut = `[{"effect":"Allow"},{"effect":"Deny",`
	for policy, want := range map[string]string{
		"Auth: {ResourcePolicy: {IpRangeWhitelist: [192.0.2.7/24, '2001:db8::1']}}":                                    allowBut + `"notFrom":["192.0.2.0/24","2001:db8::1/128"]}]`,
		"Auth: {ResourcePolicy: {IpRangeBlacklist: 192.0.2.1}}":                                                        allowBut + `"from":["192.0.2.1/32"]}]`,
		fill(everyone, "'*', Condition: {IpAddress: {'aws:SourceIp': 10.0.0.0/8}}"):                                    `[{"effect":"Allow","from":["10.0.0.0/8"]}]`,
		fill(everyone, "['execute-api:/p/*'], Condition: {DateLessThan: {'aws:CurrentTime': '2030-01-01T00:00:00Z'}}"): `"before":"2030-01-01T00:00:00Z"`,
	} {
		expect(t, route(policy, "Auth: {Authorizer: NONE}", ""), "authorizer: A-policy", want, "!auth: public", "!left-out")
	}
	for _, keyed := range []Input{
		route("Auth: {ApiKeyRequired: true, UsagePlan: {CreateUsagePlan: PER_API}}, ApiKeySourceType: HEADER", "", ""),
		route("", "Auth: {ApiKeyRequired: true}", "K: {Type: AWS::ApiGateway::ApiKey, Properties: {Value: sesame}}"),
		route("Auth: {ApiKeyRequired: true, DefaultAuthorizer: AWS_IAM}", "Auth: {Authorizer: NONE}", ""),
		project("t.yaml", "Globals: {Api: {Auth: {ApiKeyRequired: true}}}\n"+oneFunction("Events: {E: {Type: Api, Properties: {Path: /a, Method: get}}}", "")),
	} {
		expect(t, keyed, "authorizer:", "header:x-api-key", "with the enabled API keys", "!auth: public", "!left-out", "!sesame")
	}
}

func TestAnotherAccountDoesNotOpenARoute(t *testing.T) {
	t.Parallel()
	const conditions = "Conditions: {Live: !Equals [!Ref AWS::AccountId, '123456789012'], Test: !Not [!Condition Live]}\n"
	with := func(properties, resources string) Input {
		return project("t.yaml", conditions+oneFunction(properties, resources))
	}
	expect(t, with("FunctionUrlConfig: {AuthType: !If [Test, NONE, AWS_IAM]}", ""), "refused", "tests AWS::AccountId", "!auth: public")
	for _, in := range []Input{
		with("Events: {E: {Type: Api, Properties: {Path: /a, Method: get, RestApiId: !If [Live, !Ref A, !Ref A]}}}", "A: {Type: AWS::Serverless::Api}"),
		with("Events: {E: {Type: Api, Properties: !If [Live, {Path: /a, Method: get, Auth: {Authorizer: AWS_IAM}}, {Path: /a, Method: get}]}}", ""),
		with("PermissionsBoundary: !If [Live, x, !Ref AWS::NoValue]", ""),
		with("Policies: [!If [Live, AmazonS3ReadOnlyAccess, AmazonS3FullAccess]]", ""),
		with("", "P: {Type: AWS::SQS::QueuePolicy, Condition: Live}"),
		with("", "G: {Type: AWS::Serverless::Function, Condition: Test, Properties: {InlineCode: x, FunctionUrlConfig: {AuthType: NONE}}}"),
	} {
		expect(t, in, "refused", "tests AWS::AccountId")
	}
	const mapped = "Mappings: {M: {us-east-1: {Auth: NONE, Time: 7}, eu-west-1: {Auth: AWS_IAM}}}\n"
	expect(t, project("t.yaml", mapped+oneFunction("FunctionUrlConfig: {AuthType: !FindInMap [M, !Ref AWS::Region, Auth]}", "")), "refused", "!auth: public")
	expect(t, project("t.yaml", mapped+oneFunction("Timeout: !FindInMap [M, !Ref AWS::Region, Time]", "")), "timeout: 7s", "key is AWS::Region")
	expect(t, with("Timeout: !If [Live, 5, 6]", ""), "timeout: 6s", "tests AWS::AccountId")
	expect(t, with("", "Q: {Type: AWS::SQS::Queue, Condition: Live}"), "!queue/Q", "tests AWS::AccountId")
	expect(t, with("Events: {E: {Type: Api, Properties: {Path: /a, Method: get}}}", "W: {Type: AWS::WAFv2::WebACLAssociation, Condition: Live}"), "route:", "!auth: public")
	expect(t, with("Events: {E: {Type: Api, Properties: {Path: /a, Method: get, Auth: {'Fn::Transform': {Name: AWS::Include}}}}}", ""), "!auth: public")
}

func TestOpenRouteDoesNotTakeProtectedRequests(t *testing.T) {
	t.Parallel()
	routes := func(open string) Input {
		return project("t.yaml", oneFunction("Events: {P: {Type: HttpApi, Properties: {Path: '/v/{id}/s', Method: get, Auth: {Authorizer: AWS_IAM}}}, "+
			"O: {Type: HttpApi, Properties: {Path: '"+open+"', Method: get}}}", ""))
	}
	expect(t, routes("/v/w/{p+}"), "some requests of the protected /v/{id}/s", "!auth: public")
	expect(t, routes("/v/{p+}"), "auth: public")
	skipping := func(in Input, id string) Input {
		in.Stacks[0].Skip = []string{id}
		return in
	}
	expect(t, skipping(routes("/v/{p+}"), "F.P"), "protected GET /v/{id}/s, which covey.yaml skips", "!auth: public")
	expect(t, skipping(routes("/w/{p+}"), "F.P"), "auth: public")
	beside := func(other string) Input {
		return skipping(project("t.yaml", oneFunction("Events: {O: {Type: Api, Properties: {Path: '/{p+}', Method: any}}}", "G: "+other)), "G")
	}
	const function = "{Type: AWS::Serverless::Function, Properties: {Events: {P: {Type: Api, Properties: {Path: /admin, Method: get%s}}}}}"
	expect(t, beside(fmt.Sprintf(function, ", Auth: {Authorizer: AWS_IAM}")), "protected GET /admin, which covey.yaml skips", "!auth: public")
	expect(t, beside(fmt.Sprintf(function, "")), "auth: public")
	expect(t, beside("{Type: AWS::ApiGateway::Method, Properties: {HttpMethod: GET, ResourceId: elsewhere, AuthorizationType: AWS_IAM}}"), "!auth: public", "!refused")
	expect(t, beside("{Type: AWS::ApiGatewayV2::Route, Properties: {RouteKey: GET /admin, AuthorizationType: JWT}}"), "protected GET /admin", "!auth: public")
	const mock = "A: {Type: AWS::Serverless::Api, Properties: {StageName: p, DefinitionBody: {paths: {/admin: {get: {x-amazon-apigateway-auth: {type: AWS_IAM}}}}}}}"
	expect(t, project("t.yaml", oneFunction("Events: {O: {Type: Api, Properties: {RestApiId: !Ref A, Path: '/{p+}', Method: get}}}", mock)),
		"requests of the protected GET /admin, which is left out")
}

func TestPoliciesNeverWiden(t *testing.T) {
	t.Parallel()
	const resources = "A: {Type: AWS::SQS::Queue}, B: {Type: AWS::SQS::Queue}, files: {Type: AWS::S3::Bucket}, "
	const send, none = "{Effect: Allow, Action: 'sqs:Send*', Resource: '*'}", "permissions: []"
	objects := func(effect, keys string) string {
		return "{Effect: " + effect + ", Action: 's3:GetObject', Resource: 'arn:aws:s3:::files" + keys + "'}"
	}
	for _, c := range []struct{ statements, want string }{
		{"", none},
		{send, "permissions:\n      - queue/*: send\n#"},
		{send + ", {Effect: Deny, Action: 'SQS:*', Resource: !GetAtt A.Arn}", "permissions:\n      - queue/B: send\n#"},
		{send + ", {Effect: Deny, Action: '*', Resource: '*', Condition: {Bool: {a: b}}}", none},
		{send + ", {Effect: Deny, NotAction: 's3:*', Resource: '*'}", none},
		{send + ", {Effect: Deny, Action: 'sqs:*', NotResource: !GetAtt A.Arn}", none},
		{send + ", {Effect: Deny, Action: 'sqs:*', Resource: !ImportValue queue}", none},
		{send + ", {Effect: Deny, Action: 'sqs:*', Resource: 'arn:aws:sqs:*'}", none},
		{send + ", {Effect: Deny, Action: 'sqs:*', Resource: 'arn:aws:sqs:*:A'}", none},
		{send + ", {Effect: Deny, Action: 'sqs:*', Resource: !Sub 'arn:aws:sqs:*:*:${AWS::StackName}-A-*'}", "permissions:\n      - queue/B: send\n#"},
		{"{Effect: Allow, Action: 'sqs:SendMessage', Resource: !Sub 'arn:aws:sqs:*:*:${AWS::StackName}-A-*'}", "- queue/A: send\n"},
		{"{Effect: Allow, Action: 'sqs:*', Resource: '*', Condition: {Bool: {a: b}}}", none},
		{"{Effect: Allow, Action: 'sqs:*', Resource: '*', Unless: x}", none},
		{"{Effect: Allow, NotAction: 's3:*', Resource: '*'}", none},
		{"{Effect: Allow, Action: 'sqs:PurgeQueue', Resource: '*'}", none},
		{"{Effect: Allow, Action: 'sqs:SendMessage', Resource: 'arn:aws:sqs:*:*:*B'}", "permissions:\n      - queue/B: send\n#"},
		{"{Effect: Allow, Action: 'sqs:SendMessage', Resource: !GetAtt files.Arn}", none},
		{objects("Allow", "/in/*"), "- bucket/files/in/: get\n"},
		{objects("Allow", "/in/*") + "," + objects("Deny", "/out/*"), "- bucket/files/in/: get\n"},
		{objects("Allow", "/*") + "," + objects("Deny", "/in/secret"), none},
		{objects("Allow", "/*.jpg"), "- bucket/files/*.jpg$: get\n"},
		{objects("Allow", "/*.jpg") + "," + objects("Deny", "/in/*"), none},
		{objects("Allow", "/*") + "," + objects("Deny", "*.pem"), none},
		{objects("Allow", "/in/*") + "," + objects("Deny", "*/private/*"), none},
		{objects("Allow", "/*") + "," + objects("Deny", "-old*.pem"), "- bucket/files: get\n"},
		{objects("Allow", "/one") + "," + objects("Deny", "*.pem"), "- bucket/files/one$: get\n"},
		{"{Effect: Allow, Action: 'sqs:ReceiveMessage', Resource: '*'}, {Effect: Deny, Action: 'sqs:DeleteMessage', Resource: '*'}", none},
		{"{Effect: Allow, Action: 'sqs:DeleteMessage', Resource: '*'}", none},
		{objects("Allow", "/one"), "- bucket/files/one$: get\n"},
		{objects("Allow", "/on?"), none},
		{objects("Allow", "/"), none},
		{"{Effect: Allow, Action: 'dynamodb:UpdateItem', Resource: '*'}", "- table/*: [get, put]\n"},
		{"{Effect: Allow, Action: 'dynamodb:UpdateItem', Resource: '*'}, {Effect: Deny, Action: 'dynamodb:GetItem', Resource: '*'}", "- table/*: put\n"},
		{"{Effect: Allow, Action: 'dynamodb:GetItem', Resource: '*'}, {Effect: Deny, Action: 'dynamodb:UpdateItem', Resource: '*'}", "- table/*: get\n"},
		{"{Effect: Allow, Action: 'ses:SendEmail', Resource: '*'}", "- service/ses: call\n# fails"},
		{"{Effect: Allow, Action: 'ses:SendEmail', Resource: '*'}, {Effect: Deny, Action: '*', Resource: !GetAtt A.Arn}", "- service/ses: call\n"},
		{"{Effect: Allow, Action: 'ses:*', Resource: '*'}, {Effect: Deny, Action: 'ses:Delete*', Resource: '*'}", none},
		{"{Effect: Allow, Action: 'ses:*', Resource: '*', Condition: {Bool: {a: b}}}", none},
		{"{Effect: Allow, Action: 'iam:*', Resource: '*'}", none},
		{objects("Allow", "/${aws:userid}/*"), none},
		{objects("Allow", ""), none},
		{"{Effect: Allow, Action: 'ssm:GetParameter', Resource: 'arn:aws:ssm:*:*:parameter/a/b'}", "secrets: [a/b]"},
		{"{Effect: Allow, Action: 'secretsmanager:*', Resource: 'arn:aws:secretsmanager:*:*:secret:db-??????'}", "secrets: [db]"},
	} {
		got := transcript(Import(project("t.yaml", oneFunction("Policies: [{Statement: ["+c.statements+"]}]", resources)))) + "#"
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: want %q in:\n%s", c.statements, c.want, got)
		}
	}
	const allButOne = "Policies: [SecretsManagerReadWrite, {Statement: {Effect: Deny, Action: '*', Resource: 'arn:aws:secretsmanager:*:*:secret:db-AbC123'}}]"
	expect(t, project("t.yaml", oneFunction(allButOne, "S: {Type: AWS::SecretsManager::Secret, Properties: {Name: db}}")), none, "!secrets:")
	const forRole = "R: {Type: AWS::IAM::Role}, P: {Type: AWS::SQS::QueuePolicy, Properties: {Queues: [!Ref A], " +
		"PolicyDocument: {Statement: {Effect: Allow, Principal: {AWS: !GetAtt R.Arn}, Action: 'sqs:SendMessage', Resource: "
	expect(t, project("t.yaml", oneFunction("Role: !GetAtt R.Arn", resources+forRole+"!GetAtt A.Arn}}}}")), "- queue/A: send")
	expect(t, project("t.yaml", oneFunction("Role: !GetAtt R.Arn", resources+forRole+"'*'}}}}")), none, "grants nothing")
	const denial = "P: {Type: AWS::SQS::QueuePolicy, Properties: {PolicyDocument: {Statement: {Effect: Deny, Principal: '*', Action: '*', Resource: '*'}}}}"
	expect(t, project("t.yaml", oneFunction("Policies: AmazonSQSFullAccess", resources+denial)), none)
	expect(t, project("t.yaml", oneFunction("Policies: AmazonSQSFullAccess, PermissionsBoundary: x", resources)), none)
	expect(t, project("t.yaml", oneFunction("Policies: [AmazonSQSFullAccess, 'arn:aws:iam::123456789012:policy/guard']", resources)), none, "what it forbids")
	expect(t, project("t.yaml", oneFunction("Role: 'arn:aws:iam::123456789012:role/admin'", resources)), none, "no template defines this role")
}

func TestFiltersKeepTheirMeaningOrAreRefused(t *testing.T) {
	t.Parallel()
	const resources = "SQS: {Type: AWS::SQS::Queue}, Kinesis: {Type: AWS::Kinesis::Stream}, DynamoDB: {Type: AWS::Serverless::SimpleTable}"
	for _, c := range [][3]string{
		{"SQS", `{"body": {"n": [{"numeric": [">", 1]}]}}`, `pattern: {detail: {n: [{numeric: ['>', 1]}]}}`},
		{"SQS", `{"body": ["a"]}'}, {Pattern: '{"body": ["1"]}`, `pattern: {$or: [{detail: [a]}, {detail: ["1"]}]}`},
		{"SQS", `{"messageAttributes": {"a": ["b"]}}`, "refused"},
		{"Kinesis", `{"data": {"a": [null]}}`, "pattern: {detail: {a: [null]}}"},
		{"Kinesis", `{"partitionKey": ["a"]}`, "pattern: {key: [a]}"},
		{"Kinesis", `{"sequenceNumber": ["1"]}`, "refused"},
		{"DynamoDB", `{"eventName": [{"anything-but": ["REMOVE"]}]}`, "{detail: {change: [{anything-but: [remove]}]}}"},
		{"DynamoDB", `{"dynamodb": {"Keys": {"id": {"N": ["5"]}}, "OldImage": {"m": {"M": {"b": {"BOOL": [true]}}}}}}`, "{key: {id: [5]}, old: {m: {b: [true]}}}"},
		{"DynamoDB", `{"userIdentity": {"type": ["Service"], "principalId": ["dynamodb.amazonaws.com"]}}`, "{detail: {expired: [true]}}"},
		{"DynamoDB", `{"dynamodb": {"NewImage": {"n": {"N": [{"numeric": [">", 1]}]}}}}`, "refused"},
		{"DynamoDB", `{"dynamodb": {"NewImage": {"n": {"SS": ["a"]}}}}`, "refused"},
		{"DynamoDB", `{"dynamodb": {"SizeBytes": [1]}}`, "refused"},
		{"DynamoDB", `not JSON`, "refused"},
	} {
		event := "{Type: " + c[0] + ", Properties: {Stream: !GetAtt " + c[0] + ".Arn, FilterCriteria: {Filters: [{Pattern: '" + c[1] + "'}]}}}"
		in := project("t.yaml", oneFunction("Events: {E: "+event+"}", resources))
		expect(t, in, c[2])
		in.Stacks[0].Skip = []string{"F.E"}
		expect(t, in, "left-out: t.yaml:1: F.Events.E: covey.yaml skips", "!refused", "!triggers")
	}
}

func TestAFilterOnAnItemKeepsItsType(t *testing.T) {
	t.Parallel()
	values := map[string]string{"S": `{"a":""}`, "N": `{"a":-1}`, "BOOL": `{"a":false}`, "NULL": `{"a":null}`, "absent": `{}`}
	for _, typeName := range []string{"S", "N", "BOOL"} {
		for _, exists := range []bool{true, false} {
			converted, err := convertItem(object{"a": object{typeName: []any{object{"exists": exists}}}})
			if err != nil {
				t.Fatal(err)
			}
			text, _ := json.Marshal(converted)
			p, err := pattern.Parse(text)
			if err != nil {
				t.Fatal(err)
			}
			for has, item := range values {
				if got, err := p.Match([]byte(item)); err != nil || got != (exists == (has == typeName)) {
					t.Errorf("exists: %v on %s gives %v, %v for %s", exists, typeName, got, err, item)
				}
			}
		}
	}
	filtered := func(filter string) Input {
		event := "{Type: DynamoDB, Properties: {Stream: !GetAtt T.Arn, FilterCriteria: {Filters: [{Pattern: '" + filter + "'}]}}}"
		return project("t.yaml", oneFunction("Events: {E: "+event+"}", "T: {Type: AWS::Serverless::SimpleTable}"))
	}
	expect(t, filtered(`{"dynamodb": {"NewImage": {"a": {"S": [{"exists": false}]}}}}`), "{a: [{exists: false}, true, false, {numeric: [<, 0]}, {numeric: ['>=', 0]}, null]}")
	expect(t, filtered(`{"dynamodb": {"NewImage": {"a": {"S": [{"exists": true}]}}}}`), `{a: [{prefix: ""}]}`)
	expect(t, filtered(`{"dynamodb": {"NewImage": {"a": {"S": [{"anything-but": ["x"]}]}}}}`), "has another type")
	expect(t, filtered(`{"dynamodb": {"Keys": {"id": {"S": [{"anything-but": ["x"]}]}}}}`), "!has another type")
}

func TestImagesStayInTheProject(t *testing.T) {
	t.Parallel()
	const image = "Resources: {F: {Type: AWS::Serverless::Function, Properties: {PackageType: Image"
	for _, rest := range []string{", ImageUri: /etc/a.tar}", ", ImageUri: ../a.tar}", "}, Metadata: {DockerContext: src, Dockerfile: ../../a}"} {
		expect(t, project("t.yaml", image+rest+"}}"), "refused", "outside the project")
	}
}

func TestAResourcesDenyCoversOnlyThatResource(t *testing.T) {
	t.Parallel()
	for queue, want := range map[string]string{
		"!Ref A": "- queue/B: send\n      - service/ses: call\n      - topic/T: send\n",
		"'https://sqs.eu-west-1.amazonaws.com/123456789012/a.b'": "- queue/B: send\n      - service/ses",
		"!ImportValue unknown": "permissions:\n      - service/ses",
	} {
		expect(t, project("t.yaml", oneFunction("Policies: [{Statement: {Effect: Allow, Action: ['sqs:SendMessage', 'sns:Publish', 'ses:SendEmail'], Resource: [!GetAtt A.Arn, !GetAtt B.Arn, !Ref T]}}]",
			"A: {Type: AWS::SQS::Queue, Properties: {QueueName: a.b}}, B: {Type: AWS::SQS::Queue}, T: {Type: AWS::SNS::Topic}, P: {Type: AWS::SQS::QueuePolicy, "+
				"Properties: {Queues: ["+queue+"], PolicyDocument: {Statement: {Effect: Deny, Principal: '*', Action: '*', Resource: '*'}}}}")), want, "!- queue/a.b")
	}
}

func TestAWildcardCoversOnlyWhatItDoesOnAWS(t *testing.T) {
	t.Parallel()
	allow := func(pattern, resources string) Input {
		return project("t.yaml", oneFunction("Policies: [{Statement: {Effect: Allow, Action: 'dynamodb:GetItem', Resource: !Sub 'arn:aws:dynamodb:*:*:table/"+pattern+"'}}]",
			"O: {Type: AWS::Serverless::SimpleTable, Properties: {TableName: Orders}}, "+resources))
	}
	const unnamed = "OrdersAudit: {Type: AWS::Serverless::SimpleTable}, OrdersAuditLog: {Type: AWS::Serverless::SimpleTable}"
	expect(t, allow("Orders*", ""), "- table/Orders*: get")
	expect(t, allow("Orders*", unnamed), "permissions:\n      - table/Orders: get\n#", "may not match the table OrdersAudit")
	expect(t, allow("*Audit", unnamed), "permissions: []")
	expect(t, allow("${OrdersAudit}*", unnamed), "permissions:\n      - table/OrdersAudit: get\n#")
}

func TestAGuardThatNeedsNoCredentialsIsOnlyProposed(t *testing.T) {
	t.Parallel()
	revisionOf := func(kind, auth string) (_ string, proposed bool) {
		id := map[string]string{"Api": "RestApiId", "HttpApi": "ApiId"}[kind]
		in := project("t.yaml", oneFunction("Events: {E: {Type: "+kind+", Properties: {Path: /a, Method: get, "+id+": !Ref A}}}",
			"A: {Type: AWS::Serverless::"+kind+", Properties: {StageName: live, Auth: {"+auth+"}}}"))
		expect(t, in, "authorizer:")
		p, proposed := Import(in).Proposals["F.E"]
		return p.Revision, proposed
	}
	narrow, _ := revisionOf("Api", "ResourcePolicy: {IpRangeWhitelist: [203.0.113.7]}")
	if wide, _ := revisionOf("Api", "ResourcePolicy: {IpRangeBlacklist: [203.0.113.7]}"); wide == narrow {
		t.Errorf("both policies have the revision %q", wide)
	}
	for identity, want := range map[string]bool{"": true, "Identity: {Headers: [Authorization]}": false} {
		auth := "DefaultAuthorizer: Z, Authorizers: {Z: {FunctionArn: !GetAtt F.Arn, AuthorizerPayloadFormatVersion: '2.0', " + identity + "}}"
		if _, proposed := revisionOf("HttpApi", auth); proposed != want {
			t.Errorf("with %q, proposed is %t", identity, proposed)
		}
	}
}
