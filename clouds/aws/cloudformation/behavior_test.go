package cloudformation

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/events/route"
)

// cdn is a distribution before the API of one function, and a bucket that everyone may read.
type cdn struct {
	// Kind is Api or HttpApi.
	Kind      string
	Endpoints []cdnEndpoint
	// The last behavior is the default one.
	Behaviors []cdnBehavior
}

type cdnEndpoint struct {
	Method, Path string
	Protected    bool
}

type cdnBehavior struct {
	Pattern, Origin string
	Writes          bool
}

func (c cdn) project() Input {
	var events, behaviors []string
	for i, e := range c.Endpoints {
		auth := map[bool]string{true: ", Auth: {Authorizer: AWS_IAM}"}[e.Protected]
		events = append(events, fmt.Sprintf("E%d: {Type: %s, Properties: {Path: '%s', Method: %s%s}}", i, c.Kind, e.Path, e.Method, auth))
	}
	for _, b := range c.Behaviors {
		methods := map[bool]string{true: ", AllowedMethods: [GET, HEAD, OPTIONS, PUT, PATCH, POST, DELETE]"}[b.Writes]
		behaviors = append(behaviors, fmt.Sprintf("{PathPattern: '%s', TargetOriginId: %s%s}", b.Pattern, b.Origin, methods))
	}
	api := "!Sub '${ServerlessHttpApi}.execute-api.us-east-1.amazonaws.com'"
	if c.Kind == "Api" {
		api = strings.Replace(api, "Http", "Rest", 1) + ", OriginPath: /Prod"
	}
	last := len(behaviors) - 1
	return project("t.yaml", oneFunction("Events: {"+strings.Join(events, ", ")+"}", "B: {Type: AWS::S3::Bucket}, "+
		"P: {Type: AWS::S3::BucketPolicy, Properties: {Bucket: !Ref B, PolicyDocument: {Statement: {Effect: Allow, Principal: '*', Action: 's3:GetObject', Resource: !Sub '${B.Arn}/*'}}}}, "+
		"D: {Type: AWS::CloudFront::Distribution, Properties: {DistributionConfig: {Aliases: [d.example], Origins: [{Id: api, DomainName: "+api+"}, {Id: bucket, DomainName: !GetAtt B.DomainName}], "+
		"CacheBehaviors: ["+strings.Join(behaviors[:last], ", ")+"], DefaultCacheBehavior: "+strings.Replace(behaviors[last], "PathPattern: '*', ", "", 1)+"}}}"))
}

// protects reports whether AWS sends a request to a protected endpoint. It shares no code with the import.
func (c cdn) protects(method, path string, compiled map[string]*regexp.Regexp) bool {
	i := slices.IndexFunc(c.Behaviors, func(b cdnBehavior) bool {
		start, wild := strings.CutSuffix(b.Pattern, "*")
		return path == b.Pattern || wild && strings.HasPrefix(path, start)
	})
	if b := c.Behaviors[i]; b.Origin != "api" || !b.Writes && method != "GET" {
		return false
	}
	if c.Kind == "Api" && path != "/" {
		path = strings.TrimSuffix(path, "/")
	}
	best, protected := "", false
	for _, e := range c.Endpoints {
		if compiled[e.Path] == nil {
			compiled[e.Path] = regexp.MustCompile("^" + regexp.MustCompile(`\{v\d\}`).ReplaceAllString(strings.Replace(e.Path, "{p+}", ".+", 1), "[^/]+") + "$")
		}
		rank := strings.NewReplacer("{p+}", "0", "{v0}", "1", "{v1}", "1", "{v2}", "1", "a", "2", "b", "2").Replace(e.Path) + fmt.Sprint(e.Method != "ANY")
		if c.Kind == "HttpApi" {
			rank = fmt.Sprint(!strings.HasSuffix(e.Path, "+}")) + rank
		}
		if (e.Method == "ANY" || e.Method == method) && compiled[e.Path].MatchString(path) && rank > best {
			best, protected = rank, e.Protected
		}
	}
	return protected
}

// served returns a function that says where Covey sends an anonymous request: to the api, the bucket or nowhere.
func (c cdn) served(fatal func(...any)) func(method, path string) string {
	type triggers map[string]struct{ Route, Auth, Gateway string }
	var file struct {
		Triggers  triggers
		Functions map[string]struct{ Triggers triggers }
	}
	result := Import(c.project())
	if err := yaml.Unmarshal([]byte(agreed(result)), &file); err != nil || result.File == "" {
		fatal(err, transcript(result))
	}
	var routes []route.Route
	for origin, all := range map[string]triggers{"bucket": file.Triggers, "api": file.Functions["F"].Triggers} {
		for name, each := range all {
			r := route.Route{Path: each.Route, Target: origin, Gateway: route.Gateway(each.Gateway)}
			if method, path, ok := strings.Cut(each.Route, " "); ok {
				r.Method, r.Path = method, path
			}
			if each.Auth != "public" {
				r.Guard, r.Target = "token", ""
			}
			if strings.HasPrefix(name, "D.") {
				routes = append(routes, r)
			}
		}
	}
	table, err := route.New(routes, nil)
	if err != nil {
		fatal(err, transcript(result))
	}
	return func(method, path string) string {
		m, err := table.Match(method, path)
		if err != nil {
			return "nowhere"
		}
		return cmp.Or(m.Route.Target, "nowhere")
	}
}

func TestNoProtectedRequestReachesAPublicRoute(t *testing.T) {
	t.Parallel()
	paths := []string{""}
	for i := 0; strings.Count(paths[i], "/") < 4; i++ {
		for _, segment := range []string{"/a", "/b", "/ax"} {
			paths = append(paths, paths[i]+segment)
		}
	}
	compiled := map[string]*regexp.Regexp{}
	endpoint := rapid.Custom(func(t *rapid.T) cdnEndpoint {
		path := ""
		for i, segment := range rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "{v}"}), 0, 3).Draw(t, "segments") {
			path += "/" + strings.Replace(segment, "v", fmt.Sprint("v", i), 1)
		}
		path += rapid.SampledFrom([]string{"", "/{p+}"}).Draw(t, "end")
		return cdnEndpoint{rapid.SampledFrom([]string{"ANY", "GET", "POST"}).Draw(t, "method"), cmp.Or(path, "/"), rapid.Bool().Draw(t, "protected")}
	})
	behavior := func(patterns ...string) *rapid.Generator[cdnBehavior] {
		return rapid.Custom(func(t *rapid.T) cdnBehavior {
			return cdnBehavior{rapid.SampledFrom(patterns).Draw(t, "pattern"), rapid.SampledFrom([]string{"api", "bucket"}).Draw(t, "origin"), rapid.Bool().Draw(t, "writes")}
		})
	}
	rapid.Check(t, func(t *rapid.T) {
		c := cdn{
			Kind:      rapid.SampledFrom([]string{"Api", "HttpApi"}).Draw(t, "kind"),
			Endpoints: rapid.SliceOfNDistinct(endpoint, 2, 6, func(e cdnEndpoint) string { return e.Method + e.Path }).Draw(t, "endpoints"),
			Behaviors: rapid.SliceOfN(behavior("/a/*", "/a*", "/a", "/a/", "/", "/b/*", "/a/b/*", "/a/b", "/b/a*"), 1, 3).Draw(t, "behaviors"),
		}
		c.Behaviors = append(c.Behaviors, behavior("*").Draw(t, "default"))
		served := c.served(t.Fatal)
		for _, bare := range paths {
			for _, path := range []string{cmp.Or(bare, "/"), bare + "/"} {
				// No route can express this for /a/*, so the bucket may answer it.
				inexpressible := path != "/" && strings.HasSuffix(path, "/")
				for _, method := range []string{"GET", "POST", "PUT"} {
					if to := served(method, path); c.protects(method, path, compiled) && (to == "api" || to == "bucket" && !inexpressible) {
						t.Fatalf("the protected %s %s reaches the %s in:\n%s", method, path, to, transcript(Import(c.project())))
					}
				}
			}
		}
	})
}

func TestAProtectedEndpointLeavesTheOthersOpen(t *testing.T) {
	t.Parallel()
	open := cdnEndpoint{"ANY", "/{p+}", false}
	for name, c := range map[string]struct {
		cdn
		want map[string]string
	}{
		"a parameter in the behavior's folder": {
			cdn{"Api", []cdnEndpoint{open, {"ANY", "/{version}/admin", true}}, []cdnBehavior{{"/v1/*", "api", true}, {"*", "bucket", false}}},
			map[string]string{"GET /v1/admin": "nowhere", "GET /v1/other": "api", "GET /v2/admin": "bucket"},
		},
		"the folder's own path": {
			cdn{"Api", []cdnEndpoint{open, {"POST", "/reports", true}}, []cdnBehavior{{"/reports/*", "bucket", false}, {"*", "api", true}}},
			map[string]string{"POST /reports": "nowhere", "POST /other": "api", "GET /reports/a": "bucket"},
		},
		"files before a protected API": {
			cdn{"Api", []cdnEndpoint{{"ANY", "/{p+}", true}}, []cdnBehavior{{"/static/*", "bucket", false}, {"*", "api", true}}},
			map[string]string{"GET /static": "nowhere", "GET /static/a": "bucket"},
		},
		"a pattern that no route expresses, before files": {
			cdn{"Api", []cdnEndpoint{{"ANY", "/{p+}", true}}, []cdnBehavior{{"/files/*.pdf", "api", false}, {"/files/*", "bucket", false}, {"*", "api", true}}},
			map[string]string{"GET /files/pay.pdf": "nowhere"},
		},
		"such a pattern in another folder": {
			cdn{"Api", []cdnEndpoint{{"ANY", "/{p+}", true}}, []cdnBehavior{{"/pay/*.pdf", "api", false}, {"/files/*", "bucket", false}, {"*", "api", true}}},
			map[string]string{"GET /pay/a.pdf": "nowhere", "GET /files/a.pdf": "bucket"},
		},
		"a protected API before files": {
			cdn{"Api", []cdnEndpoint{{"ANY", "/{p+}", true}, {"GET", "/api/health", false}}, []cdnBehavior{{"/api/*", "api", true}, {"*", "bucket", false}}},
			map[string]string{"GET /api/a": "nowhere", "GET /api/health": "api", "GET /index.html": "bucket"},
		},
		"a protected start of a name before files": {
			cdn{"Api", []cdnEndpoint{{"ANY", "/{p+}", true}}, []cdnBehavior{{"/admin*", "api", true}, {"*", "bucket", false}}},
			map[string]string{"GET /admin": "nowhere", "GET /admin.html": "nowhere"},
		},
		"a start of a name whose folder is public": {
			cdn{"Api", []cdnEndpoint{{"ANY", "/a/{p+}", false}, {"GET", "/{p+}", true}}, []cdnBehavior{{"/a*", "api", true}, {"*", "bucket", false}}},
			map[string]string{"GET /ax": "nowhere"},
		},
	} {
		served := c.served(t.Fatal)
		for request, want := range c.want {
			if method, path, _ := strings.Cut(request, " "); served(method, path) != want {
				t.Errorf("%s: %s goes to %s, want %s", name, request, served(method, path), want)
			}
		}
	}
}

func TestAPatternThatEndsWithinANameIsReported(t *testing.T) {
	t.Parallel()
	const note = "another origin would get paths such as /apis"
	site := func(protected bool, byDefault string) Input {
		return cdn{"Api", []cdnEndpoint{{"ANY", "/{p+}", protected}}, []cdnBehavior{{"/api*", "api", true}, {"*", byDefault, true}}}.project()
	}
	expect(t, site(false, "api"), "!"+note)
	expect(t, site(false, "bucket"), note, "auth: public", "!--waive")
	guarded := site(true, "bucket")
	expect(t, guarded, note, "!auth: public", "--waive D.CacheBehaviors.PathPattern@")
	guarded.Stacks[0].Waive = advisedWaivers(guarded)
	expect(t, guarded, "auth: public, staticBucket")
}
