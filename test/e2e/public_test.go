package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// foreignProject is a project of another platform. Each handler and object of it answers with "reached NAME".
type foreignProject struct {
	app string
	// own is its covey.yaml. listed says the same as its list, about texts of the form "METHOD HOST/PATH NAME".
	own, listed string
	// files returns the platform's files. With the first of every choice, they have the listed routes.
	files func(pick chooser) map[string]any
}

// chooser returns one of some values.
type chooser func(...any) any

type fields = map[string]any

// anyOf adds one of some sets of fields to an object, or an unknown setting, or nothing.
func (pick chooser) anyOf(object fields, more ...any) fields {
	for key, value := range pick(append([]any{fields{}, fields{}, fields{}, fields{"FutureGuard": fields{"Login": true}}}, more...)...).(fields) {
		object[key] = value
	}
	return object
}

func wranglerFiles(pick chooser) map[string]any {
	route := func() any {
		pattern := pick("a.worker.example/api/*", "a.worker.example/*", "b.worker.example/api/*", "*.worker.example/*", "a.worker.example/admin/*")
		return pick(pattern, pattern, fields{"pattern": pattern, "zone_name": "worker.example"}, fields{"pattern": "b.worker.example", "custom_domain": true})
	}
	config := fields{"name": "web", "main": "index.js", "compatibility_date": "2026-01-01", "routes": pick([]any{route()}, []any{route(), route()}, []any{})}
	return fields{
		"wrangler.json": pick.anyOf(config, fields{"workers_dev": true}, fields{"workers_dev": false}, fields{"preview_urls": true}),
		"index.js":      "export default { fetch: () => new Response('reached web') }",
	}
}

func templateFiles(pick chooser) map[string]any {
	resources := fields{}
	for _, name := range []string{"Shop", "Staff"} {
		event := fields{"Path": pick("/api/", "/admin/").(string) + strings.ToLower(name), "Method": pick("get", "post", "any")}
		if name == "Shop" {
			event["Path"] = pick(event["Path"], event["Path"], "/{all+}")
		}
		nearlyEveryone := fields{"ResourcePolicy": fields{"CustomStatements": []any{fields{
			"Effect": "Allow", "Principal": "*", "Action": "execute-api:Invoke", "Resource": "*",
			"Condition": fields{"DateGreaterThan": fields{"aws:CurrentTime": "2020-01-01T00:00:00Z"}},
		}}}}
		resources["Api"] = fields{"Type": "AWS::Serverless::Api", "Properties": pick.anyOf(fields{"StageName": "live"},
			fields{"Auth": nearlyEveryone}, fields{"Domain": fields{"DomainName": "b.aws.example"}})}
		event["RestApiId"] = fields{"Ref": "Api"}
		resources[name] = fields{"Type": "AWS::Serverless::Function", "Properties": fields{
			"Runtime": "python3.11", "Handler": "index.handler", "InlineCode": "def handler(e, c): return {'statusCode': 200, 'body': 'reached " + name + "'}",
			"Events": fields{"Web": fields{"Type": "Api", "Properties": pick.anyOf(event, fields{"Auth": fields{"Authorizer": "AWS_IAM"}})}},
		}}
	}
	var origins []any
	for _, name := range []string{"site", "paid"} {
		resources[name] = fields{"Type": "AWS::S3::Bucket", "Properties": fields{"BucketName": name}}
		resources[name+"Policy"] = fields{"Type": "AWS::S3::BucketPolicy", "Properties": fields{"Bucket": name, "PolicyDocument": fields{
			"Statement": fields{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::" + name + "/*"},
		}}}
		origins = append(origins, fields{"Id": name, "DomainName": name + ".s3.amazonaws.com"})
	}
	admin := pick.anyOf(fields{"PathPattern": "/admin/*", "TargetOriginId": "paid"}, fields{"TrustedKeyGroups": []any{"customers"}})
	resources["Front"] = fields{"Type": "AWS::CloudFront::Distribution", "Properties": fields{"DistributionConfig": pick.anyOf(fields{
		"Aliases": pick([]any{"a.aws.example"}, []any{"a.aws.example", "c.aws.example"}), "Origins": origins,
		"DefaultCacheBehavior": fields{"TargetOriginId": pick("site", "paid")}, "CacheBehaviors": pick([]any{}, []any{admin}),
	})}}
	return fields{"template.json": fields{"Transform": "AWS::Serverless-2016-10-31", "Resources": resources}}
}

func azureFiles(pick chooser) map[string]any {
	files := fields{"package.json": fields{}, "host.json": pick.anyOf(fields{"version": "2.0"}, fields{"extensions": fields{"http": fields{"routePrefix": "admin"}}})}
	for _, f := range [][2]string{{"shop", "anonymous"}, {"staff", "function"}} {
		trigger := fields{"type": "httpTrigger", "direction": "in", "name": "req", "methods": []any{"get"}, "authLevel": pick(f[1], f[1], "Anonymous", "admin")}
		trigger = pick.anyOf(trigger, fields{"route": "{*rest}"}, fields{"methods": []any{"get", "post"}})
		files[f[0]+"/function.json"] = fields{"bindings": []any{trigger, fields{"type": "http", "direction": "out", "name": "$return"}}}
		files[f[0]+"/index.js"] = "module.exports = async () => ({ body: 'reached " + f[0] + "' })"
	}
	return files
}

func googleFiles(pick chooser) map[string]any {
	rewrite := fields{"source": pick("/api/**", "**"), "function": "web"}
	return fields{
		"firebase.json":    pick.anyOf(fields{"hosting": pick.anyOf(fields{"rewrites": []any{rewrite}})}, fields{"functions": fields{"source": "."}}),
		"requirements.txt": "functions-framework",
		"main.py":          "def web(request): return 'reached web'",
	}
}

var foreignProjects = []foreignProject{
	{"worker", "noInstall: true\npublic: ['a.worker.example/api/{path*} -> web']", `\w+ a.worker.example/api/.* web`, wranglerFiles},
	{
		"aws", "stacks: {aws: {template: template.json, bareNames: true}}\npublic: [GET /api/shop -> Shop, 'GET a.aws.example/{path*} -> bucket/site']",
		`GET /api/shop Shop|GET a.aws.example/.* site`, templateFiles,
	},
	{"azure", "name: web\npublic: ['/{path*} -> web', GET /api/shop -> web.shop]", `GET /api/shop shop`, azureFiles},
	{
		"google", "name: web\nruntime: http\ncommand: functions-framework --target=web\n" +
			"domains: [a.google.example, b.google.example]\npublic: ['a.google.example/{path*} -> web']",
		`\w+ a.google.example/.* web`, googleFiles,
	},
}

func TestIntegrationStrangersReachOnlyWhatTheOwnerLists(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	tools, wheels := testenv.Dependency(t, "wrangler"), testenv.Dependency(t, "firebase-wheels")
	if testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin), "PATH="+tools+"/bin:"+os.Getenv("PATH"),
		"npm_config_offline=true", "npm_config_cache="+testenv.Dependency(t, "azure")+"/npm-cache",
		"PIP_NO_INDEX=1", "UV_OFFLINE=1", "PIP_FIND_LINKS="+wheels, "UV_FIND_LINKS="+wheels) == nil {
		return
	}
	n := newCluster(t, 1).nodes[0]
	operator{t, n.dir}.do("runtime install workerd1 --from %s/workerd.tgz", tools)
	for _, p := range foreignProjects {
		t.Run(p.app, func(t *testing.T) { p.editAtRandom(t, n, tools) })
	}
	t.Run("removed route", func(t *testing.T) {
		p := foreignProject{app: "staff"}
		dir := folder(t, "site/index.html", "reached payroll", "wrangler.json", `{"name": "web", "compatibility_date": "2026-01-01", "assets": {"directory": "site"}}`)
		for _, own := range []string{"triggers: {staff: {route: $default, domains: [a.staff.example]}}", ""} {
			check(t, os.WriteFile(filepath.Join(dir, "covey.yaml"), []byte("app: staff\n"+own), 0o644))
			operator{t, n.dir}.do("deploy %s --yes", dir)
			if got := p.reached(t, n); got != nil {
				t.Errorf("with %q, a stranger gets %q", own, got)
			}
		}
		operator{t, n.dir}.do("deploy %s --yes --allow-unauthenticated", dir)
		if p.reached(t, n) == nil {
			t.Error("the owner cannot publish it")
		}
	})
}

// editAtRandom deploys the project as it is listed, and then with random files.
func (p foreignProject) editAtRandom(t *testing.T, n *node, tools string) {
	own := "app: " + p.app + "\n" + p.own
	dir := folder(t, "covey.yaml", own)
	if p.app == "worker" {
		check(t, os.Symlink(tools+"/node_modules", dir+"/node_modules"))
	}
	random := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	listed := regexp.MustCompile("^(" + p.listed + ")$")
	var pick chooser = func(all ...any) any { return all[0] }
	refused := 0
	for round := range testenv.Size(12, 200) {
		files := p.files(pick)
		for name, content := range files {
			text, err := json.Marshal(content)
			check(t, err)
			if plain, ok := content.(string); ok {
				text = []byte(plain)
			}
			check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
			check(t, os.WriteFile(filepath.Join(dir, name), text, 0o644))
		}
		if _, err := covey("deploy", dir, "--yes", "--data-dir", n.dir); err != nil && round == 0 {
			t.Fatal(err)
		} else if err != nil {
			refused++
		}
		if round == 0 && p.app == "aws" {
			for _, bucket := range []string{"site", "paid"} {
				operator{t, n.dir}.do("object copy %s/object %s:admin/staff --app aws", folder(t, "object", "reached "+bucket), bucket)
			}
		}
		reached := p.reached(t, n)
		if round == 0 && reached == nil {
			t.Fatal("no listed route answers")
		}
		for _, request := range reached {
			if !listed.MatchString(request) {
				t.Fatalf("round %d: a stranger gets %q, with %v", round, request, files)
			}
		}
		if text, err := os.ReadFile(filepath.Join(dir, "covey.yaml")); err != nil || strings.Count(string(text), "->") != strings.Count(own, "->") {
			t.Fatalf("--yes has changed the list: %v\n%s", err, text)
		}
		pick = func(all ...any) any { return all[random.IntN(len(all))] }
	}
	t.Logf("%d deploys were refused", refused)
}

// reached sends a stranger's requests to each address that the files may name, and returns those that get through.
func (p foreignProject) reached(t *testing.T, n *node) (all []string) {
	for _, host := range []string{"", "a.", "b.", "c."} {
		base := "http://" + n.api
		if host == "" {
			base += "/app/" + p.app
		} else {
			host += p.app + ".example"
		}
		for _, path := range []string{"/", "/api/shop", "/api/staff", "/admin/shop", "/admin/staff"} {
			for _, method := range []string{"GET", "POST"} {
				request, err := http.NewRequestWithContext(t.Context(), method, base+path, nil)
				check(t, err)
				request.Host = host
				response, err := webClient().Transport.RoundTrip(request)
				check(t, err)
				body, err := io.ReadAll(response.Body)
				check(t, err)
				check(t, response.Body.Close())
				if name, ok := strings.CutPrefix(string(body), "reached "); ok {
					all = append(all, fmt.Sprint(method, " ", host, path, " ", name))
				}
			}
		}
	}
	return all
}
