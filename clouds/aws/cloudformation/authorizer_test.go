package cloudformation

import "testing"

func TestAnAuthorizerKeepsItsStageAndPaths(t *testing.T) {
	t.Parallel()
	const auth = "Auth: {DefaultAuthorizer: Roles, Authorizers: {Roles: {FunctionArn: !GetAtt F.Arn}}}"
	const event = "Events: {List: {Type: Api, Properties: {Method: get, Path: /admin"
	expect(t, project("t.yaml", "Globals: {Api: {"+auth+"}}\n"+oneFunction(event+"}}}", "")), "authorizerStage: Prod", "!authorizerPrefix")

	office := func(stage, others string) Input {
		return project("t.yaml", "Parameters: {Env: {Type: String}}\n"+oneFunction(event+", RestApiId: !Ref Office}}}",
			others+"Office: {Type: AWS::Serverless::Api, Properties: {"+stage+auth+"}}"))
	}
	const deployment = "D: {Type: AWS::ApiGateway::Deployment, Properties: {RestApiId: !Ref Office, StageName: dev}}, "
	const rival = "Shop: {Type: AWS::ApiGatewayV2::Api, Properties: {ProtocolType: HTTP, Target: !GetAtt F.Arn}}, "
	moved := office("StageName: prod, ", rival)
	moved.Stacks[0].Domains = map[string]string{"Office": "/Office", "Shop": "shop.example"}
	expect(t, moved, "authorizerStage: prod", "authorizerPrefix: /Office")
	expect(t, office("", deployment), "authorizerStage: dev")
	expect(t, office("", ""), "has no stage in the templates")
	expect(t, office("StageName: prod, ", deployment), "is private, because its authorizer may tell the stages prod and dev apart", "!authorizer: F")
	expect(t, office("StageName: !Ref Env, ", ""), "is private, because its authorizer may depend on the stage ${Env}", "!authorizer: F")
}
