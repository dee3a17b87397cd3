package cloudformation

import (
	"fmt"
	"regexp"
	"testing"
	"testing/fstest"
)

func TestModelsBecomeSchemas(t *testing.T) {
	t.Parallel()
	const model = "{type: object, required: [id]}"
	const translated = "schema: {$schema: 'http://json-schema.org/draft-04/schema#', required: [id], type: object}"
	sam := func(models, requestModel string) Input {
		return project("t.yaml", oneFunction(
			"Events: {E: {Type: Api, Properties: {RestApiId: !Ref A, Path: /a, Method: post, RequestModel: {"+requestModel+"}}}}",
			"A: {Type: AWS::Serverless::Api, Properties: {StageName: p, Models: {"+models+"}}}"))
	}
	expect(t, sam("M: "+model, "Model: M, Required: true, ValidateBody: true"), translated, "auth: public", "!left-out")
	expect(t, sam("M: "+model, "Model: M"), "!schema: {", "!left-out")
	const required = "}, RequestParameters: [method.request.header.a, {method.request.header.b: {Required: true}}], Auth: {"
	expect(t, sam("M: "+model, "Model: M, ValidateParameters: true"+required), "header.b: the handler now gets requests without", "!header.a")
	expect(t, sam("M: "+model, "Model: M"+required), "!left-out")
	expect(t, sam("M: "+model, "Model: N, ValidateBody: true"), "!schema: {", "its model is not in the imported templates")
	expect(t, sam("M: {$ref: 'https://example.com/m'}", "Model: M, ValidateBody: true"), "!schema: {", "Covey cannot use its model")
	expect(t, sam("M: {$ref: !Sub 'https://example.com/${A}/models/N'}", "Model: M, ValidateBody: true"), "!schema: {", "its model contains a reference")

	method := func(validator, properties string) Input {
		return project("t.yaml", oneFunction("", "A: {Type: AWS::ApiGateway::RestApi, Properties: {Name: a}}, "+
			"B: {Type: AWS::ApiGateway::RestApi, Properties: {Name: b}}, "+
			"L: {Type: AWS::ApiGateway::Model, Properties: {RestApiId: !Ref B, Name: Order, Schema: {type: array}}}, "+
			"M: {Type: AWS::ApiGateway::Model, Properties: {RestApiId: !Ref A, Name: Order, Schema: "+model+"}}, "+
			"V: {Type: AWS::ApiGateway::RequestValidator, Properties: {RestApiId: !Ref A, "+validator+"}}, "+
			"P: {Type: AWS::ApiGateway::Method, Properties: {RestApiId: !Ref A, ResourceId: !GetAtt A.RootResourceId, HttpMethod: POST, "+
			"Integration: {Type: AWS_PROXY, Uri: !GetAtt F.Arn}, "+properties+"}}"))
	}
	const body, parameters = "ValidateRequestBody: true", "ValidateRequestParameters: true"
	expect(t, method(body, "RequestValidatorId: !Ref V, RequestModels: {application/json: !Ref M}"), translated, "!left-out")
	expect(t, method(body, "RequestValidatorId: !Ref V, RequestModels: {$default: Order}"), translated, "!left-out")
	expect(t, method(body, "RequestValidatorId: !Ref V, RequestModels: {text/xml: Order}"), "!schema: {", "a route has one schema")
	expect(t, method(body, "RequestValidatorId: elsewhere, RequestModels: {application/json: !Ref M}"), "!schema: {", "gets invalid requests")
	expect(t, method(body, "RequestValidatorId: !Ref M, RequestModels: {application/json: !Ref M}"), "!schema: {", "gets invalid requests")
	expect(t, method(parameters, "RequestValidatorId: !Ref V, RequestModels: {application/json: !Ref M}"), "!schema: {", "!left-out")
	expect(t, method(parameters, "RequestValidatorId: !Ref V, RequestParameters: {method.request.header.a: true}"), "without this parameter")
}

func TestValidationThatNoRouteCanDoIsRefusedUntilWaived(t *testing.T) {
	t.Parallel()
	const event = "Events: {E: {Type: Api, Properties: {RestApiId: !Ref A, Path: /a, Method: post%s}}}"
	const validator = "x-amazon-apigateway-request-validator: all"
	api := func(ofEvent, ofAPI string) Input {
		in := project("t.yaml", oneFunction(fmt.Sprintf(event, ofEvent), "A: {Type: AWS::Serverless::Api, Properties: {StageName: p, "+ofAPI+"}}"))
		in.Project.(fstest.MapFS)["api.yaml"] = &fstest.MapFile{Data: []byte("{" + validator + ", paths: {}}")}
		return in
	}
	for _, in := range []Input{
		api(", RequestModel: {Model: M, ValidateBody: true}", "Models: {M: {$ref: 'https://example.com/m'}}"),
		api(", RequestModel: {Model: M, ValidateParameters: true}, RequestParameters: [{method.request.header.b: {Required: true}}]", ""),
		api("", "DefinitionBody: {paths: {/a: {post: {"+validator+"}}}}"),
		api("", `DefinitionBody: '{"x-amazon-apigateway-request-validator": "all"}'`),
		api("", "DefinitionUri: api.yaml"),
		api("", "DefinitionBody: {'Fn::Transform': {Name: AWS::Include, Parameters: {Location: api.yaml}}}"),
	} {
		expect(t, in, "refused", "--waive ")
		for _, name := range regexp.MustCompile(`--waive ([^ )]+)`).FindAllStringSubmatch(transcript(Import(in)), -1) {
			in.Stacks[0].Waive = append(in.Stacks[0].Waive, name[1])
		}
		expect(t, in, "!refused", "left-out", "auth: public")
	}
}
