package cloudformation

import (
	"fmt"
	"strings"
	"testing"
)

// adding returns an input after `covey import` with the choices and the templates.
func adding(t *testing.T, in Input, c Choices, templates ...string) Input {
	t.Helper()
	for _, path := range templates {
		c.Templates = append(c.Templates, Template{Path: path})
	}
	stacks, err := Choose(in, c)
	if err != nil {
		t.Fatal(err)
	}
	in.Stacks = stacks
	return in
}

func TestFlagsApplyOnlyToTheGivenTemplates(t *testing.T) {
	t.Parallel()
	template := "Parameters: {Env: {Type: String}, Word: {Type: String, Default: a}}\n" + oneFunction("", "Q: {Type: AWS::SQS::Queue}, "+
		"D: {Type: AWS::CloudFront::Distribution, Properties: {DistributionConfig: {WebACLId: x}}}")
	in := with(project("a.yaml", template), map[string]string{"b.yaml": template, "samconfig.toml": "[live.deploy.parameters]"})
	in = adding(t, in, Choices{Parameters: map[string]string{"Env": "prod"}})
	flags := Choices{
		Parameters: map[string]string{"Env": "dev", "Typo": "x"}, Domains: map[string]string{"D": "d.example"},
		Waive: []string{"D"}, Skip: []string{"Q"}, Secrets: []string{"Word"}, ConfigEnv: "live",
	}
	both := adding(t, in, flags, "b.yaml")
	if before, after := fmt.Sprint(in.Stacks[0]), fmt.Sprint(both.Stacks[0]); before != after {
		t.Errorf("%s has become %s", before, after)
	}
	if got := fmt.Sprint(both.Stacks[1]); got != "{b b.yaml false live map[Env:dev Typo:x] [Word] map[D:d.example] [Q] [D] map[]}" {
		t.Errorf("got %s", got)
	}
	for name, templates := range map[string][]string{"Env": nil, "shop:Env": {"b.yaml"}} {
		if got := adding(t, both, Choices{Parameters: map[string]string{name: "test"}}, templates...).Stacks[0]; got.Parameters["Env"] != "test" {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestOnlyItsBuildOrItsSourceReplacesATemplate(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{"template.yaml", "template.billing.yaml", "shop billing"},
		{"template.api.yaml", "template.billing.yaml", "shop billing"},
		{"template.api.yaml", "billing/template.yaml", "shop billing"},
		{"template.yaml", ".aws-sam/build/template.yaml", "shop"},
		{".aws-sam/build/template.yaml", "template.yml", "shop"},
		{"cdk.out/A.template.json", "cdk.out/B.template.json", "shop B"},
	} {
		in := adding(t, with(project(c[0], oneFunction("", "")), map[string]string{c[1]: oneFunction("", "")}), Choices{}, c[1])
		var names []string
		for _, s := range in.Stacks {
			names = append(names, s.Name)
		}
		if strings.Join(names, " ") != c[2] || in.Stacks[len(names)-1].Template != c[1] {
			t.Errorf("%v: got %v", c, in.Stacks)
		}
	}
}

func TestNoSecretReachesTheStacks(t *testing.T) {
	t.Parallel()
	nest := func(file, passed string) string {
		return "C: {Type: AWS::Serverless::Application, Properties: {Location: " + file + ", Parameters: {" + passed + "}}}"
	}
	in := with(project("t.yaml", "Parameters: {Pw: {Type: String}, Part: {Type: String}, Database: {Type: String}, PartitionKey: {Type: String}, CacheKey: {Type: String}}\n"+
		oneFunction("Environment: {Variables: {A: !Ref Database, B: !ImportValue StripeSecretKey, C: '{{resolve:ssm:/db/password}}', D: !Ref PartitionKey, E: !Ref CacheKey}}",
			nest("c.yaml", "Relay: !Ref Pw, Login: !Sub 'u:${Part}'"))), map[string]string{
		"c.yaml": "Parameters: {Relay: {Type: String}, Login: {Type: String, NoEcho: true}}\nResources: {" + nest("g.yaml", "Word: !Ref Relay") + "}",
		"g.yaml": "Parameters: {Word: {Type: String, NoEcho: true}}\nResources: {Db: {Type: AWS::RDS::DBInstance, Properties: {MasterUserPassword: !Ref Word}}}",
	})
	c := Choices{Parameters: map[string]string{
		"Pw": "leak1", "Part": "leak2", "Database": "pg://u:leak3@h", "StripeSecretKey": "leak4", "/db/password": "leak5", "PartitionKey": "pk", "CacheKey": "v1",
	}}
	in = adding(t, in, c)
	if got := fmt.Sprint(in.Stacks[0].Parameters); got != "map[PartitionKey:pk]" {
		t.Errorf("got %s", got)
	}
	expect(t, in, "A=Database, B=StripeSecretKey, C=db/password, E=CacheKey", "D: pk", "!leak")
	if remarks := fmt.Sprint(c.Remarks(in.Stacks)); !strings.Contains(remarks, "add --plain CacheKey") || strings.Contains(remarks, "PartitionKey") {
		t.Errorf("got %s", remarks)
	}
	expect(t, adding(t, in, Choices{Parameters: map[string]string{"CacheKey": "v1"}, Plain: []string{"CacheKey"}}), "E: v1")

	c = Choices{Parameters: map[string]string{"Token": "abc"}}
	needed := adding(t, project("t.yaml", "Parameters: {Token: {Type: String}}\n"+oneFunction("Description: !Ref Token", "")), c)
	if remarks := fmt.Sprint(c.Remarks(needed.Stacks)); !strings.Contains(remarks, "has the value of Token") {
		t.Errorf("got %s", remarks)
	}
}
