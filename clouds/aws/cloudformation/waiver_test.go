package cloudformation

import (
	"regexp"
	"strings"
	"testing"
)

func advisedWaivers(in Input) (names []string) {
	for _, m := range regexp.MustCompile(`--waive ([^\s)]+)`).FindAllStringSubmatch(transcript(Import(in)), -1) {
		names = withItem(names, m[1])
	}
	return names
}

func TestAWaiverCoversOneSetting(t *testing.T) {
	t.Parallel()
	const rewrites = "FunctionAssociations: [{EventType: viewer-request, FunctionARN: add-index}"
	const images = "/img/*, " + rewrites + "],"
	waived := advisedWaivers(distribution("/img/*,", images))
	for _, c := range []struct {
		want    string
		changes []string
	}{
		{"--waive Front.CacheBehaviors.TrustedKeyGroups@", []string{"/img/*,", images + " TrustedKeyGroups: [a],"}},
		{"--waive Front.Future@", []string{"/img/*,", images, "Enabled: true", "Future: x"}},
		{"--waive Front.CacheBehaviors.FunctionAssociations@", []string{"/img/*,", images, "fn*,", "fn*, " + rewrites + "],"}},
		{"one setting with one value", []string{"/img/*,", "/paid/*, " + rewrites + "],"}},
		{"one setting with one value", []string{"/img/*,", "/img/*, " + rewrites + ", {FunctionARN: login}],"}},
	} {
		in := distribution(c.changes...)
		in.Stacks[0].Waive = waived
		expect(t, in, c.want, "!auth: public")
		expect(t, adding(t, in, Choices{Waive: advisedWaivers(in)}), "auth: public")
	}
	moved := distribution("/img/*,", images, "- {PathPattern: fn*, TargetOriginId: url}", "")
	moved.Stacks[0].Domains = map[string]string{"F": "fn.example"}
	moved.Stacks[0].Waive = waived
	expect(t, moved, "auth: public")
}

func TestAFirewallIsWaivedByItsSetting(t *testing.T) {
	t.Parallel()
	guarded := func(acl string, waived ...string) Input {
		in := project("t.yaml", oneFunction("Events: {E: {Type: Api, Properties: {Path: /a, Method: get}}}",
			"W: {Type: AWS::WAFv2::WebACLAssociation, Properties: {ResourceArn: x, WebACLArn: "+acl+"}}"))
		in.Stacks[0].Waive = waived
		return in
	}
	waived := advisedWaivers(guarded("bots"))
	expect(t, guarded("bots", waived...), "auth: public")
	expect(t, guarded("office", waived...), "--waive W.WebACLArn@", "!auth: public")
	expect(t, guarded("bots", "W"), "refused", "--waive W.WebACLArn@")
}

func TestAWaiverEndsWhenItsFunctionChanges(t *testing.T) {
	t.Parallel()
	withCode := func(code string) Input {
		return distribution("Compress: true", "FunctionAssociations: [{FunctionARN: !GetAtt Edge.FunctionARN}]",
			"  Control:", "  Edge: {Type: AWS::CloudFront::Function, Properties: {FunctionCode: "+code+"}}\n  Control:")
	}
	for code, want := range map[string]string{"rewrite": "auth: public", "login": "one setting with one value"} {
		in := withCode(code)
		in.Stacks[0].Waive = advisedWaivers(withCode("rewrite"))
		expect(t, in, want)
	}
}

func TestAWaiverEndsWhenTheCodeOfLambdaAtEdgeChanges(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ function, file string }{
		"inline": {"AWS::Lambda::Function, Properties: {Runtime: nodejs22.x, Handler: index.run, Code: {ZipFile: CODE}}", "other.js"},
		"folder": {"AWS::Serverless::Function, Properties: {Runtime: nodejs22.x, Handler: index.run, CodeUri: edge}", "edge/lib/index.js"},
		"zip":    {"AWS::Lambda::Function, Properties: {Runtime: nodejs22.x, Handler: index.run, Code: {S3Bucket: b, S3Key: TIME/edge.zip}}", "edge.zip"},
	} {
		for _, skip := range [][]string{nil, {"Edge"}, {"Edge", "Current"}} {
			build := func(code, time string) Input {
				function := strings.NewReplacer("CODE", code, "TIME", time).Replace(c.function)
				in := distribution("Compress: true", "LambdaFunctionAssociations: [{LambdaFunctionARN: !Ref Current}]", "  Control:",
					"  Edge: {Type: "+function+"}\n  Current: {Type: AWS::Lambda::Version, Properties: {FunctionName: !Ref Edge}}\n  Control:")
				in.Stacks[0].Skip = skip
				return with(in, map[string]string{c.file: code, "edge/covey.yaml": time, "edge/node_modules/a/index.js": time})
			}
			for code, want := range map[string]string{"rewrite": "auth: public", "login": "one setting with one value"} {
				t.Run(name, func(t *testing.T) {
					in := build(code, "later")
					in.Stacks[0].Waive = advisedWaivers(build("rewrite", "earlier"))
					expect(t, in, want)
				})
			}
		}
	}
}
