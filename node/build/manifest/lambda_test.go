package manifest

import (
	"strings"
	"testing"
)

func TestHTTPEventsBecomeRoutes(t *testing.T) {
	t.Parallel()
	const sam = "Resources:\n F:\n  Type: AWS::Serverless::Function\n  Properties:\n   "
	const serverless = "provider: {name: aws}\nfunctions:\n f:\n  "
	for text, want := range map[string]string{
		sam + "Events: {A: {Type: Api, Properties: {Path: '/a/{id}', Method: get}}, B: {Type: SQS}}": "GET /a/{id} 1.0",
		sam + "Events: {A: {Type: Api, Properties: {Path: !Ref Path, Method: get}}}":                 "",
		sam + "Events: {A: {Type: HttpApi}}":                                                         "$default 2.0",
		sam + "FunctionUrlConfig: {AuthType: NONE}":                                                  "$default 2.0",
		serverless + "events: [http: {path: a/b, method: post}, http: ANY /, sqs: a]":                "POST /a/b 1.0, ANY / 1.0",
		serverless + "events: [httpApi: '*', httpApi: {path: /a, method: '*'}]\n  url: true":         "$default 2.0, ANY /a 2.0",
	} {
		var routes []string
		for _, route := range ParseLambdaTemplate(text)[0].Routes {
			routes = append(routes, route.Route+" "+route.Payload)
		}
		if got := strings.Join(routes, ", "); got != want {
			t.Errorf("%s\ngot %q, want %q", text, got, want)
		}
	}
}
