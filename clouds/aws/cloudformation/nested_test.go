package cloudformation

import (
	"fmt"
	"strings"
	"testing"
)

func TestNestedStacksPassValuesAndKeepTheirOwnNames(t *testing.T) {
	t.Parallel()
	const data = "Resources: {Table: {Type: AWS::Serverless::SimpleTable}}\nOutputs: {Name: {Value: !Ref Table}}"
	child := "Parameters: {Table: {Type: String}, Key: {Type: String, NoEcho: true}, Size: {Type: Number, Default: 7}, Hosts: {Type: CommaDelimitedList}}\n" +
		strings.Replace(oneFunction("Timeout: !Ref Size, Policies: [DynamoDBReadPolicy: {TableName: !Ref Table}], "+
			"Environment: {Variables: {TABLE: !Ref Table, KEY: !Ref Key, HOST: !Select [1, !Ref Hosts], STACK: !Ref AWS::StackName}}", ""), "src", "../src", 1)
	parent := func(passed string) Input {
		return with(project("t.yaml", `
Parameters: {Token: {Type: String, NoEcho: true}}
Conditions: {Never: !Equals [a, b]}
Resources:
  Api: {Type: AWS::Serverless::Application, Properties: {Location: api/t.yaml, Parameters: {Key: !Ref Token, Hosts: [a, b], `+passed+`}}}
  Orders: {Type: AWS::Serverless::Application, Properties: {Location: data.yaml}}
  UsersNestedStackUsersNestedStackResource0A1B:
    Type: AWS::CloudFormation::Stack
    Properties: {TemplateURL: !Sub 'https://s3.${AWS::URLSuffix}/0a1b.json'}
    Metadata: {'aws:asset:path': data.yaml}
  Absent: {Type: AWS::Serverless::Application, Condition: Never, Properties: {Location: data.yaml}}
  Remote: {Type: AWS::Serverless::Application, Properties: {Location: {ApplicationId: x}}}`), map[string]string{"data.yaml": data, "api/t.yaml": child})
	}
	whole := parent("Table: !GetAtt Orders.Outputs.Name")
	expect(t, whole, "  Api-F:", "table/Users-Table:", "TABLE: Orders-Table", "- table/Orders-Table: [get, list]", "timeout: 7s", "HOST: b", "STACK: shop-Api",
		"secrets: [KEY=Token]", "Remote: its template is not in the project", "!Absent")
	expect(t, parent(""), "refused: api/t.yaml:2: Api/F.Environment.Variables.TABLE: the parent stack does not pass the parameter Table")
	expect(t, parent("Table: !GetAtt Orders.Outputs.Nome"), "the stack shop-Orders has no output Nome")
	expect(t, parent("Table: x, Tabel: y"), "left-out: t.yaml:5: Api.Parameters.Tabel")
	whole.Stacks[0].Skip = []string{"Api/F"}
	expect(t, whole, "table/Orders-Table:", "!Api-F")
}

func TestOutputsThatFormACycleAreRefused(t *testing.T) {
	t.Parallel()
	in := project("t.yaml", "Resources: {A: {Type: AWS::Serverless::Application, Properties: {Location: a.yaml, Parameters: {P: !GetAtt A.Outputs.O}}}}")
	expect(t, with(in, map[string]string{"a.yaml": "Parameters: {P: {Type: String}}\nOutputs: {O: {Value: !Ref P}}\n" + oneFunction("Description: !Ref P", "")}), "form a cycle")
}

func TestCodeForAnotherArchitectureIsReportedFirst(t *testing.T) {
	t.Parallel()
	program := func(machine string) string {
		return "\x7fELF" + strings.Repeat("\x00", 14) + machine + strings.Repeat("\x00", 60)
	}
	in := with(project("t.yaml", oneFunction("Runtime: provided.al2023, Architectures: [arm64]", "A: {Type: AWS::CloudWatch::Alarm}")),
		map[string]string{"src/bootstrap": program("\xb7")})
	in.Architecture = "amd64"
	if first := Import(in).Notes[0]; first.Level != Fails || !strings.Contains(first.Text, "another architecture than amd64") {
		t.Errorf("got %v", first)
	}
	in.Architecture = "arm64"
	expect(t, in, "!architecture")
	in.Architecture = "amd64"
	expect(t, with(in, map[string]string{"src/lib/x64.node": program("\x3e")}), "!architecture")
}

func TestTheServerlessFrameworkNamesTheProjectsOwnZips(t *testing.T) {
	t.Parallel()
	in := project(".serverless/stack.json", "Resources: {F: {Type: AWS::Lambda::Function, Properties: {Handler: a.b, Code: {S3Bucket: b, S3Key: 2027/f.zip}}}}")
	state := func(functions string) Input {
		return with(in, map[string]string{".serverless/serverless-state.json": `{"service": {"functions": {` + functions + `}}}`, "bin/f.zip": ""})
	}
	expect(t, state(`"f": {"package": {"artifact": "./bin/f.zip"}}`), "code: bin/f.zip", "!supply")
	expect(t, state(`"f": {"package": {"artifact": "bin/f.zip"}}, "g": {"package": {"artifact": "other/f.zip"}}`), "the code is in S3")
	expect(t, state(`"f": {"package": {"artifact": "../f.zip"}}`), "the code is in S3")
}

func TestTooManyStacksAreRefusedBeforeTheyAreLoaded(t *testing.T) {
	t.Parallel()
	files := map[string]string{}
	for level := range 8 {
		text := "Resources:\n"
		for i := range 200 {
			text += fmt.Sprintf("  C%d: {Type: AWS::Serverless::Application, Properties: {Location: %d.yaml}}\n", i, level+1)
		}
		files[fmt.Sprint(level, ".yaml")] = text
	}
	got := run(with(project("0.yaml", ""), files))
	if len(got.templates) > 3 || len(got.Notes) != 1 || !strings.Contains(got.Notes[0].Text, "more than 500 stacks") {
		t.Errorf("loaded %d templates, and got:\n%s", len(got.templates), transcript(got.Result))
	}
}
