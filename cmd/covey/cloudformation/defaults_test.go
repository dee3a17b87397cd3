package cloudformation

import "testing"

// staged has a URL that is public unless the parameter Stage is prod.
func staged(declaration string) Input {
	return project("template.yaml", "Parameters: {Stage: {Type: String, Default: dev, "+declaration+"}}\nConditions: {Live: !Equals [!Ref Stage, prod]}\n"+
		oneFunction("FunctionUrlConfig: {AuthType: !If [Live, AWS_IAM, NONE]}", ""))
}

func TestADefaultDoesNotReplaceAnEarlierValue(t *testing.T) {
	t.Parallel()
	hidden := staged("NoEcho: true")
	expect(t, hidden, "auth: public")
	hidden.Parameters = map[string]string{"Stage": "prod"}
	expect(t, hidden, "is private", "!prod")
	configured := with(staged(""), map[string]string{"samconfig.toml": "default.deploy.parameters.parameter_overrides = 'Stage=prod'"})
	for _, inputs := range [][2]Input{{hidden, staged("NoEcho: true")}, {configured, staged("")}} {
		again := inputs[1]
		again.Previous = ReadPrevious(Import(inputs[0]).File)
		expect(t, again, "an earlier import had it from", "pass --parameter Stage=VALUE", "!auth: public")
		again.Parameters = map[string]string{"Stage": "dev"}
		expect(t, again, "auth: public")
	}
}

func TestParametersComeFromSAMsConfiguration(t *testing.T) {
	t.Parallel()
	const deploy = "version = 0.1\n[default.deploy.parameters]\nparameter_overrides = "
	for _, c := range [][3]string{
		{"toml", deploy + `"Stage=\"prod\" Title=\"a Stage=dev\""`, "is private"},
		{"toml", deploy + `["Other=1", "Stage=prod"]`, "is private"},
		{"toml", deploy + `"ParameterKey=Stage,ParameterValue=prod"`, "is private"},
		{"yaml", "default: {global: {parameters: {parameter_overrides: [{Stage: prod}]}}}", "is private"},
		{"toml", deploy + `"Stage=Prod"`, "is not allowed"},
		{"toml", deploy + `"file://values.yaml"`, "samconfig.toml may set it"},
		{"toml", "[live.deploy.parameters]\nparameter_overrides = 'Stage=prod'", "the environment live of samconfig.toml sets it"},
	} {
		in := with(staged("AllowedValues: [dev, prod]"), map[string]string{"samconfig." + c[0]: c[1]})
		expect(t, in, c[2], "!auth: public")
		in.Parameters = map[string]string{"Stage": "dev"}
		expect(t, in, "auth: public")
	}
}
