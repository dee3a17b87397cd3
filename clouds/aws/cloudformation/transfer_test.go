package cloudformation

import "testing"

func TestRoutesKeepTheirGatewayStreamingAndBinaryTypes(t *testing.T) {
	t.Parallel()
	const uri = "!Sub 'arn:aws:apigateway:us-east-1:lambda:path/2021-11-15/functions/${F.Arn}/response-streaming-invocations'"
	in := func(properties, resources string) Input { return project("t.yaml", oneFunction(properties, resources)) }
	event := func(kind, more string) string {
		return "Events: {E: {Type: " + kind + ", Properties: {Path: /a, Method: get, " + more + "}}}"
	}
	for _, rest := range []Input{
		project("t.yaml", "Globals: {Api: {BinaryMediaTypes: [image~1png]}}\n"+oneFunction(event("Api", "ResponseTransferMode: RESPONSE_STREAM"), "")),
		in("", "A: {Type: AWS::ApiGateway::RestApi, Properties: {BinaryMediaTypes: [image/png]}}, "+
			"M: {Type: AWS::ApiGateway::Method, Properties: {RestApiId: !Ref A, ResourceId: !GetAtt A.RootResourceId, HttpMethod: GET, "+
			"Integration: {Type: AWS_PROXY, ResponseTransferMode: STREAM, Uri: "+uri+"}}}"),
		in("", "A: {Type: AWS::ApiGateway::RestApi, Properties: {Body: {x-amazon-apigateway-binary-media-types: [image/png], "+
			"paths: {/a: {get: {x-amazon-apigateway-integration: {type: aws_proxy, responseTransferMode: STREAM, uri: "+uri+"}}}}}}}"),
	} {
		expect(t, rest, "gateway: rest", "binaryTypes:", "image/png", "streaming: true", "auth: public", "!payload:", "!left-out")
	}
	expect(t, in(event("Api", ""), ""), "gateway: rest", "!binaryTypes", "!streaming")
	expect(t, in(event("HttpApi", "PayloadFormatVersion: '1.0'"), ""), "gateway: http", `payload: "1.0"`)
	expect(t, in("FunctionUrlConfig: {AuthType: NONE, InvokeMode: BUFFERED}", ""), "gateway: url", "!streaming", "auth: public")
	expect(t, in("FunctionUrlConfig: {AuthType: NONE, InvokeMode: RESPONSE_STREAM}", ""), "gateway: url", "streaming: true", "auth: public")
	expect(t, in("", "U: {Type: AWS::Lambda::Url, Properties: {TargetFunctionArn: !Ref F, AuthType: AWS_IAM, InvokeMode: RESPONSE_STREAM}}"), "streaming: true")
}
