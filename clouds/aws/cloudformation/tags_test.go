package cloudformation

import "testing"

func TestAConditionOnTagsIsDecidedByTheTemplates(t *testing.T) {
	t.Parallel()
	const resources = "Dev: {Type: AWS::SQS::Queue, Properties: {Tags: [{Key: Env, Value: dev}]}}, " +
		"Prod: {Type: AWS::SQS::Queue, Properties: {Tags: [{Key: Env, Value: prod}]}}, Bare: {Type: AWS::SQS::Queue}, " +
		"T: {Type: AWS::Serverless::SimpleTable, Properties: {Tags: {Env: dev}}}, "
	with := func(statements string) Input {
		return project("t.yaml", oneFunction("Role: !GetAtt R.Arn", resources+
			"R: {Type: AWS::IAM::Role, Properties: {Tags: [{Key: Env, Value: dev}], Policies: [{PolicyDocument: {Statement: ["+statements+"]}}]}}"))
	}
	const allow = "{Effect: Allow, Action: ['sqs:SendMessage', 'dynamodb:GetItem'], Resource: '*'"
	for condition, want := range map[string][]string{
		"StringEquals: {'aws:ResourceTag/Env': '${aws:PrincipalTag/Env}'}": {"queue/Dev: send", "!queue/Prod: send", "!left-out"},
		"StringEquals: {'aws:ResourceTag/Env': prod}":                      {"queue/Prod: send", "!queue/Dev: send"},

		"StringEquals: {'aws:ResourceTag/Team': '${aws:PrincipalTag/Team}'}":              {"grants nothing", "!: send"},
		"StringEquals: {'aws:ResourceTag/Env': dev, 'aws:ResourceTag/Team': a}":           {"grants nothing", "!: send"},
		"StringEquals: {'aws:ResourceTag/Env': dev, 'aws:SourceVpc': v}":                  {"grants nothing", "!: send"},
		"StringEquals: {'aws:ResourceTag/Env': dev}, Bool: {'aws:ViaAWSService': 'true'}": {"grants nothing", "!: send"},
		"StringEquals: {'secretsmanager:ResourceTag/Env': dev}":                           {"grants nothing", "!: send"},
		"StringNotEquals: {'aws:ResourceTag/Env': dev}":                                   {"grants nothing", "!: send"},
		"StringEquals: {}": {"grants nothing", "!: send"},
	} {
		expect(t, with(allow+", Condition: {"+condition+"}}"), append(want, "!queue/*", "!queue/Bare: send", "!: get")...)
	}
	const deny = "{Effect: Deny, Action: 'sqs:*', Resource: '*', Condition: {StringEquals: {'aws:ResourceTag/Env': prod}}}"
	expect(t, with(allow+"}, "+deny), "no Deny", "!: send")
}

func TestWhatAPolicyRevealsIsReported(t *testing.T) {
	t.Parallel()
	with := func(action, resource string) Input {
		return project("t.yaml", oneFunction("Policies: [{Statement: [{Effect: Allow, Action: '"+action+"', Resource: '"+resource+"'}]}]", ""))
	}
	expect(t, with("ssm:PutParameter", "*"), "Covey has no ssm:PutParameter")
	expect(t, with("ssm:*", "*"), "!PutParameter")
	expect(t, with("s3:GetObject", "arn:aws:s3:::elsewhere/*"), "bucket/elsewhere: get", "no template defines bucket/elsewhere")
}

func TestAnImagesCommandIsItsHandler(t *testing.T) {
	t.Parallel()
	const function = "Resources: {F: {Type: AWS::Serverless::Function, Properties: {PackageType: Image, ImageUri: shop, ImageConfig: {Command: [app.run]}}}}"
	expect(t, project("t.yaml", function), "handler: app.run", "!command:")
}
