package cloudformation

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/templatetest"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	toQueue = "Type: AWS, Credentials: !GetAtt R.Arn, Uri: !Sub 'arn:aws:apigateway:${AWS::Region}:sqs:path/1/${Q.QueueName}'"
	// integrationResources has the role R, which may send to the queue Q but not to P.
	integrationResources = "A: {Type: AWS::ApiGateway::RestApi}, Q: {Type: AWS::SQS::Queue}, P: {Type: AWS::SQS::Queue}, R: {Type: AWS::IAM::Role, " +
		"Properties: {Policies: [{PolicyDocument: {Statement: [{Effect: Allow, Action: 'sqs:SendMessage', Resource: !GetAtt Q.Arn}]}}]}}"
)

func methodTemplate(method, integration string) string {
	return "Parameters: {Key: {Type: String, NoEcho: true, Default: sesame}}\n" + oneFunction("", integrationResources+
		", M: {Type: AWS::ApiGateway::Method, Properties: {RestApiId: !Ref A, ResourceId: !GetAtt A.RootResourceId, HttpMethod: POST, "+
		"Integration: {"+integration+"}, "+method+"}}")
}

func withIntegration(method, integration string) Input {
	return project("t.yaml", methodTemplate(method, integration))
}

func TestAnIntegrationBecomesAFunctionWithItsRoleAndProtection(t *testing.T) {
	t.Parallel()
	expect(t, withIntegration("", toQueue), "A-post:", "queue/Q: send", "!queue/P: send", "auth: public", "!idempotent", "!left-out")
	expect(t, withIntegration("AuthorizationType: AWS_IAM", toQueue), "A-post:", "!auth: public")
	expect(t, withIntegration("ApiKeyRequired: true", toQueue), "authorizer: A-keys", "!auth: public")
	expect(t, withIntegration("", toQueue+", Future: true"), "A-post:", "Integration.Future", "!auth: public")
	expect(t, withIntegration("", strings.Replace(toQueue, "!GetAtt R.Arn", "'arn:aws:iam::1:role/other'", 1)), "no template defines the role", "!: send")
	expect(t, withIntegration("", "Type: AWS, Credentials: !GetAtt R.Arn, Uri: 'arn:aws:apigateway:${AWS::Region}:sns:path//'"), "A-post:", "!left-out")
	const toFunction = "Type: AWS, Uri: !Sub 'arn:aws:apigateway:${AWS::Region}:lambda:path/2015-03-31/functions/${F.Arn}/invocations'"
	expect(t, withIntegration("", toFunction), "function/F: invoke", "!left-out")
	expect(t, withIntegration("", toFunction+", Credentials: !GetAtt R.Arn"), "A-post:", "!invoke")
	expect(t, withIntegration("", toQueue+", RequestTemplates: {a/b: '$stageVariables.keySet() $stageVariables.get($key)'}"), "A-post:", "!left-out")
	expect(t, withIntegration("", "Type: HTTP_PROXY, Credentials: !GetAtt R.Arn, Uri: 'https://a.example/{p}'"), "INTEGRATION_URI: https://a.example/{p}", "!: send")
	expect(t, withIntegration("", "Type: HTTP, Uri: !Sub 'https://a.example/${Key}'"), "secrets: [INTEGRATION_URI=", "replaces https://a.example/${Key}", "!sesame")
}

func TestAnIntegrationThatCannotRunIsLeftOut(t *testing.T) {
	t.Parallel()
	for integration, reason := range map[string]string{
		"Type: AWS, Uri: 'arn:aws:apigateway:r:states:action/StartExecution'":                       "has no states",
		"Type: AWS, Uri: 'arn:aws:apigateway:r:kinesis:action/SplitShard'":                          "no action kinesis:SplitShard",
		"Type: AWS, Uri: !Sub 'arn:aws:apigateway:r:s3:path/${Key}'":                                "only AWS knows",
		"Type: AWS, Uri: 'arn:aws:apigateway:r:sns:path//', RequestTemplates: {a/b: PhoneNumber=1}": "to a phone",
		"Type: AWS, Uri: nonsense": "names no service",
		"Type: FUTURE":             "FUTURE",
		"Type: HTTP, Uri: 'http://a', ConnectionType: VPC_LINK":                                   "VPC link",
		"Type: HTTP, Uri: 'http://${stageVariables.host}'":                                        "stage variables",
		"Type: AWS, Credentials: 'arn:aws:iam::*:user/*'":                                         "caller's credentials",
		toQueue + `, RequestTemplates: {a/b: "$stageVariables['key']"}`:                           "stage variables",
		toQueue + ", ContentHandling: CONVERT_TO_BINARY":                                          "binary",
		toQueue + ", RequestTemplates: {a/b: !Ref Key}":                                           "NoEcho",
		toQueue + ", RequestParameters: {'overwrite:path': a}":                                    "overwrite:path",
		toQueue + ", IntegrationResponses: [{ResponseParameters: {method.response.header.A: b}}]": "maps b to",
	} {
		in := withIntegration("", integration)
		expect(t, in, "fails", reason, "!A-post", "!route:", "!refused")
		if code := Import(in).Code; len(code) > 0 {
			t.Errorf("%s writes %v", integration, code)
		}
	}
}

func TestAMisplacedKeyForResponsesIsReportedAndClosesNoRoute(t *testing.T) {
	t.Parallel()
	const api = "A: {Type: AWS::Serverless::Api, Properties: {StageName: p, DefinitionBody: " +
		"{paths: {/a: {get: {x-amazon-apigateway-integration: {type: mock, integrationResponses: {200: {statusCode: 200}}}}}}}}}"
	expect(t, project("t.yaml", oneFunction("", api)), "auth: public", "write responses")
}

func TestAnUnknownPropertyOfAnIntegrationIsReported(t *testing.T) {
	t.Parallel()
	template := methodTemplate("", toQueue+", RequestParameters: {}, IntegrationResponses: [{StatusCode: 200, ResponseParameters: {}}]")
	for place, variant := range templatetest.WithUnknownKey(t, template, nil) {
		if result := Import(project("t.yaml", variant)); !strings.Contains(fmt.Sprint(result), templatetest.Unknown) {
			t.Errorf("a key in %s is lost in silence", place)
		}
	}
}

func TestIntegrationMappingsBehaveAsAPIGateway(t *testing.T) {
	testenv.Slow(t)
	node := testenv.Program(t, "node")
	libraries := testenv.Dependency(t, "api-gateway")
	t.Parallel()
	dir := t.TempDir()
	for _, err := range []error{
		os.CopyFS(dir, os.DirFS("integration")),
		os.WriteFile(dir+"/integration.test.mjs", []byte(sample(t, "integration.test.mjs")), 0o644),
		os.Symlink(libraries+"/node_modules", dir+"/node_modules"),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.CommandContext(t.Context(), node, dir+"/integration.test.mjs").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
