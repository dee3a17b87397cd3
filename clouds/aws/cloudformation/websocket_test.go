package cloudformation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/templatetest"
)

const (
	socketResources = "W: {Type: AWS::ApiGatewayV2::Api, Properties: {ProtocolType: WEBSOCKET, RouteSelectionExpression: $request.body.action}}, " +
		"S: {Type: AWS::ApiGatewayV2::Stage, Properties: {ApiId: !Ref W, StageName: prod}}, "
	toF = "IntegrationType: AWS_PROXY, IntegrationUri: !GetAtt F.Arn"
)

// socketTemplate has the function F, and the WebSocket API W with one route R and its integration I.
func socketTemplate(function, route, integration string) string {
	return oneFunction(function, socketResources+
		"R: {Type: AWS::ApiGatewayV2::Route, Properties: {ApiId: !Ref W, Target: !Sub 'integrations/${I}', "+route+"}}, "+
		"I: {Type: AWS::ApiGatewayV2::Integration, Properties: {ApiId: !Ref W, "+integration+"}}, "+
		"RR: {Type: AWS::ApiGatewayV2::RouteResponse, Properties: {ApiId: !Ref W, RouteId: !Ref R, RouteResponseKey: $default}}, "+
		"IR: {Type: AWS::ApiGatewayV2::IntegrationResponse, Properties: {ApiId: !Ref W, IntegrationId: !Ref I, IntegrationResponseKey: /200/}}")
}

func withSocket(function, route, integration string) Input {
	return project("t.yaml", socketTemplate(function, route, integration))
}

func TestAWebSocketAPIKeepsItsProtection(t *testing.T) {
	t.Parallel()
	const connect = "RouteKey: $connect"
	expect(t, withSocket("", connect, toF), "route: GET /", "websocket: true", "auth: public", "function/F: invoke", "!left-out")
	expect(t, withSocket("", connect+", AuthorizationType: AWS_IAM", toF), "websocket: true", "!auth: public")
	expect(t, withSocket("", connect+", AuthorizationType: CUSTOM, AuthorizerId: elsewhere", toF), "websocket: true", "!auth: public")
	expect(t, withSocket("", connect+", ApiKeyRequired: true", toF), "authorizer: W-keys", "!auth: public")
	expect(t, withSocket("", connect+", Future: true", toF), "websocket: true", "!auth: public")
	expect(t, withSocket("", connect, "IntegrationType: FUTURE"), "serves none of this API", "!websocket: true")
	expect(t, withSocket("", "RouteKey: say", "IntegrationType: FUTURE"), "the route say has no integration", "websocket: true")

	elsewhere := strings.Replace(socketTemplate("", connect, toF), "ApiId: !Ref W, Target", "ApiId: !ImportValue api, Target", 1)
	expect(t, project("t.yaml", elsewhere), "R may protect it", "!auth: public")

	skipped := withSocket("", connect+", AuthorizationType: AWS_IAM", toF)
	skipped.Stacks[0].Skip = []string{"R"}
	expect(t, skipped, "websocket: true", "!auth: public")
	skipped = withSocket("", connect, toF)
	skipped.Stacks[0].Skip = []string{"I"}
	expect(t, skipped, "serves none of this API", "!websocket: true")
}

func TestAWebSocketAPINeedsItsOwnAddressBesideACatchAll(t *testing.T) {
	t.Parallel()
	in := withSocket("Events: {Home: {Type: HttpApi}}", "RouteKey: say", toF)
	expect(t, in, "refused", "would answer some requests")
	in.Stacks[0].Domains = map[string]string{"W": "ws.example"}
	expect(t, in, "route: GET /, domains: [ws.example]", "route: $default")
}

func TestAHandlerGetsTheAddressOfItsWebSocketAPI(t *testing.T) {
	t.Parallel()
	const variables = "Environment: {Variables: {A: !Sub 'https://${W}.execute-api.${AWS::Region}.amazonaws.com/${S}', B: !GetAtt W.ApiEndpoint}}"
	expect(t, withSocket(variables, "RouteKey: say", toF),
		"A: https://covey.execute-api.us-east-1.amazonaws.com/prod", "B: wss://covey.execute-api.us-east-1.amazonaws.com", "only inside functions", "!secret set")
}

func TestManageConnectionsBecomesPush(t *testing.T) {
	t.Parallel()
	statement := func(effect, resource string) string {
		return "{Effect: " + effect + ", Action: 'execute-api:ManageConnections', Resource: !Sub '" + resource + "'}"
	}
	own := statement("Allow", "arn:aws:execute-api:*:*:${W}/*")
	for statements, want := range map[string][]string{
		own: {"function/W: push", "!left-out", "!one permission"},
		statement("Allow", "arn:aws:execute-api:*:*:${W}/${S}/POST/@connections/*"): {"function/W: push", "one permission for connections"},
		statement("Allow", "arn:aws:execute-api:*:*:*/@connections/*"):              {"function/*: push"},
		statement("Allow", "arn:aws:execute-api:*:*:abcdefghij/*"):                  {"grants nothing on the API abcdefghij", "!: push"},
		statement("Allow", "arn:aws:execute-api:*:*:${W}/prod/$connect"):            {"!: push"},
		statement("Allow", "arn:aws:execute-api:*:*:${W}/prod/*/@connections/abc"):  {"!: push"},
		statement("Allow", "arn:aws:execute-api:*:*:*/*/*/pets"):                    {"!: push"},
		statement("Allow", "arn:aws:execute-api:*:999999999999:*"):                  {"function/*: push", "account 999999999999"},
		statement("Allow", "arn:aws:sqs:*:*:*"):                                     {"!: push"},
		own + ", " + statement("Deny", "arn:aws:execute-api:*:*:${W}/*/DELETE/*"):   {"no Deny", "!: push"},
		own + ", " + statement("Deny", "arn:aws:execute-api:*"):                     {"no Deny", "!: push"},
		own + ", " + statement("Deny", "arn:aws:execute-api:*:*:abcdefghij/*"):      {"function/W: push"},
	} {
		expect(t, withSocket("Policies: [{Statement: ["+statements+"]}]", "RouteKey: say", toF), want...)
	}
}

func TestAnUnknownPropertyOfAWebSocketAPIIsReported(t *testing.T) {
	t.Parallel()
	for _, integration := range []string{toF, "IntegrationType: MOCK"} {
		for place, variant := range templatetest.WithUnknownKey(t, socketTemplate("", "RouteKey: say", integration), nil) {
			if result := Import(project("t.yaml", variant)); !strings.Contains(fmt.Sprint(result), templatetest.Unknown) {
				t.Errorf("a key in %s is lost in silence", place)
			}
		}
	}
}
