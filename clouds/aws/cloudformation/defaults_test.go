package cloudformation

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

// staged has a URL that is public unless the parameter Stage is prod.
func staged(declaration string) Input {
	return project("template.yaml", "Parameters: {Stage: {Type: String, Default: dev, "+declaration+"}}\nConditions: {Live: !Equals [!Ref Stage, prod]}\n"+
		oneFunction("FunctionUrlConfig: {AuthType: !If [Live, AWS_IAM, NONE]}", ""))
}

// chosen returns an input whose stacks are those of a first `covey import`.
func chosen(t *testing.T, in Input, c Choices) Input {
	t.Helper()
	in.Stacks = nil
	stacks, err := Choose(in, c)
	if err != nil {
		t.Fatal(err)
	}
	in.Stacks = stacks
	return in
}

func TestADefaultDoesNotReplaceAnEarlierValue(t *testing.T) {
	t.Parallel()
	hidden := staged("NoEcho: true")
	expect(t, hidden, "auth: public")
	expect(t, chosen(t, hidden, Choices{Parameters: map[string]string{"Stage": "prod"}}), "a condition needs the value of the secret parameter Stage", "!auth: public")

	guarded := project("template.yaml", "Parameters: {Word: {Type: String, Default: '', NoEcho: true}}\nConditions: {Open: !Equals [!Ref Word, '']}\n"+
		oneFunction("FunctionUrlConfig: {AuthType: !If [Open, NONE, AWS_IAM]}, Environment: {Variables: {WORD: !Ref Word}}", ""))
	expect(t, guarded, "auth: public", `WORD: ""`)
	expect(t, chosen(t, guarded, Choices{Parameters: map[string]string{"Word": "sesame"}}), "is private", "WORD=Word", "!sesame")

	configured := chosen(t, with(staged(""), map[string]string{"samconfig.toml": "default.deploy.parameters.parameter_overrides = 'Stage=prod'"}), Choices{})
	expect(t, configured, "is private")
	configured.Project = staged("").Project // as in a clone, if Git ignores the file
	expect(t, configured, "no samconfig.toml has that environment", "!auth: public")
}

func TestOnlyHarmlessValuesAreRecorded(t *testing.T) {
	t.Parallel()
	in := project("template.yaml", "Parameters: {StripeKey: {Type: String}, SortKey: {Type: String}, Title: {Type: String}}\n"+
		oneFunction("Environment: {Variables: {A: !Ref StripeKey, B: !Ref Title}}", "T: {Type: AWS::Serverless::SimpleTable, Properties: {PrimaryKey: {Name: !Ref SortKey}}}"))
	got := chosen(t, in, Choices{Parameters: map[string]string{"StripeKey": "sk", "SortKey": "id", "Title": "Eggs"}}).Stacks[0]
	if fmt.Sprint(got.Parameters, got.Secrets) != "map[SortKey:id Title:Eggs] [StripeKey]" {
		t.Errorf("got %+v", got)
	}
}

func TestAnEnvironmentOfSAMCanBeChosen(t *testing.T) {
	t.Parallel()
	in := with(staged(""), map[string]string{"samconfig.toml": "[live.deploy.parameters]\nstack_name = 'eggs'\nparameter_overrides = 'Stage=prod'"})
	in = chosen(t, in, Choices{ConfigEnv: "live"})
	expect(t, in, "is private")
	if in.Stacks[0].Name != "eggs" {
		t.Errorf("got %+v", in.Stacks)
	}
	marked := with(project("template.yaml", "\ufeff"+oneFunction("", "")), map[string]string{"samconfig.toml": "\ufeffdefault.deploy.parameters.stack_name = 'eggs'"})
	if stacks := chosen(t, marked, Choices{}).Stacks; stacks[0].Name != "eggs" {
		t.Errorf("with byte order marks, got %+v", stacks)
	}
	latin := with(marked, map[string]string{"samconfig.toml": "# f\xfcr alle\ndefault.deploy.parameters.stack_name = 'eggs'"})
	latin.Stacks = nil
	if stacks, err := Choose(latin, Choices{}); !strings.Contains(fmt.Sprint(err), "line 1 has another encoding") {
		t.Errorf("in Windows-1252, got %+v, %v", stacks, err)
	}
}

func TestAStaleBuildIsReported(t *testing.T) {
	t.Parallel()
	in := with(project(".aws-sam/build/template.yaml", oneFunction("", "")), map[string]string{"template.yaml": ""})
	fresh := Import(in).Warnings
	in.Project.(fstest.MapFS)["template.yaml"].ModTime = time.Unix(1, 0)
	if stale := Import(in).Warnings; fresh != nil || !strings.Contains(fmt.Sprint(stale), "run `sam build`") {
		t.Errorf("got %q, and then %q", fresh, stale)
	}
}

func TestParametersComeFromSAMsConfiguration(t *testing.T) {
	t.Parallel()
	const deploy = "version = 0.1\n[default.deploy.parameters]\nparameter_overrides = "
	for _, c := range [][3]string{
		{"toml", deploy + `"Stage=\"prod\" Title=\"a Stage=dev\""`, "is private"},
		{"toml", "\ufeff" + strings.ReplaceAll(deploy, "\n", "\r\n") + `"Stage=prod"`, "is private"},
		{"toml", "\xff\xfe" + strings.Join(strings.Split(deploy+`"Stage=prod"`, ""), "\x00") + "\x00", "is private"}, // UTF-16
		{"toml", deploy + `["Other=1", "Stage=prod"]`, "is private"},
		{"toml", deploy + `"ParameterKey=Stage,ParameterValue=prod"`, "is private"},
		{"yaml", "default: {global: {parameters: {parameter_overrides: [{Stage: prod}]}}}", "is private"},
		{"toml", deploy + `"Stage=Prod"`, "is not allowed"},
		{"toml", deploy + `"file://values.yaml"`, "samconfig.toml may set it"},
		{"toml", "[live.deploy.parameters]\nparameter_overrides = 'Stage=prod'", "the environment live of samconfig.toml sets it"},
	} {
		in := with(staged("AllowedValues: [dev, prod]"), map[string]string{"samconfig." + c[0]: c[1]})
		expect(t, in, c[2], "!auth: public")
		in.Stacks[0].Parameters = map[string]string{"Stage": "dev"}
		expect(t, in, "auth: public")
	}
}

func TestDeduplicationByGroupIsReported(t *testing.T) {
	t.Parallel()
	template := oneFunction("Timeout: 3", "Q: {Type: AWS::SQS::Queue, Properties: {FifoQueue: true, DeduplicationScope: messageGroup}}")
	expect(t, project("template.yaml", template), "fails", "set-queue-attributes")
}
