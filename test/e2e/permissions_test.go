package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
)

// awsOperations reads the supported operations from the source, so that a new one cannot be
// missed. It leaves out S3's stubs for features that it lacks.
func awsOperations(t *testing.T) map[string][]string {
	all := map[string][]string{
		"lambda":                  {"Invoke", "InvokeWithResponseStream", "GetAccountSettings"},
		"apigatewaymanagementapi": {"PostToConnection", "GetConnection", "DeleteConnection"},
	}
	files, _ := filepath.Glob("../../clouds/aws/*/api_gen.go")
	for _, file := range append(files, "../../node/api/aws/s3/operation.go") {
		service := strings.Replace(filepath.Base(filepath.Dir(file)), "eventbridge", "events", 1)
		for _, m := range regexp.MustCompile(`"(\w+)"(: +aws\.Bind|, auth\.)`).FindAllSubmatch(mustRead(t, file), -1) {
			if name := string(m[1]); name != "PostObject" {
				all[service] = append(all[service], name)
			}
		}
	}
	return all
}

// TestEveryOperationObeysPermissions in package hostcall covers the SDKs and gRPC plugins.
func TestIntegrationFunctionMayOnlyReadOneBucket(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	c := newCluster(t, 2)
	o := operator{t, c.nodes[0].dir}
	for _, source := range []string{"bucket create photos", "bucket create private", "queue create jobs", "topic create news", "stream create clicks"} {
		o.do("%s", source)
	}
	o.do("object copy testdata/reader/main.py photos:in/1")
	o.do("deploy reader testdata/reader --set permissions=bucket/photos/in/:get,list --set startTimeout=1m --timeout 5m --env PYTHONPATH=%s", testenv.Dependency(t, "objects-python"))
	event, _ := json.Marshal(awsOperations(t))
	reply, err := c.once(c.nodes[0]).Invoke(t.Context(), &client.Call{Function: "reader", Body: event})
	var results map[string]string
	if err != nil || json.Unmarshal(reply.Body, &results) != nil || len(results) < 70 {
		t.Fatalf("got %d results, %v", len(results), err)
	}
	var form struct {
		URL    string
		Fields map[string]string
	}
	_ = json.Unmarshal([]byte(results["PostObject"]), &form)
	var body bytes.Buffer
	w := multipart.NewWriter(&body)
	for name, value := range form.Fields {
		_ = w.WriteField(name, value)
	}
	_, _ = w.CreateFormFile("file", "x")
	_ = w.Close()
	for name, url := range map[string]string{"presigned GET": results["presigned GET"], "presigned PUT": results["presigned PUT"], "PostObject": form.URL} {
		r, _ := http.NewRequestWithContext(t.Context(), strings.TrimPrefix(name, "presigned "), url, nil)
		if name == "PostObject" {
			r, _ = http.NewRequestWithContext(t.Context(), "POST", url, &body)
			r.Header.Set("Content-Type", w.FormDataContentType())
		}
		for _, n := range c.nodes { // send it to the node that has no instance
			if n.api != r.Host {
				r.URL.Host = n.api
			}
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		results[name] = map[int]string{200: "allowed []", 403: "denied"}[resp.StatusCode]
	}
	allowed := []string{
		"GetObject", "HeadObject", "GetObjectTagging", "GetObjectAttributes", "ListObjectsV2 with the prefix", "presigned GET", "HeadBucket",
		"ListQueues", "ListTopics", "GetParametersByPath", "GetCallerIdentity", "GetAccountSettings",
	}
	for name, got := range results {
		want := map[string]string{"ListBuckets": `allowed ["photos"]`, "GetBucketCors": "allowed"}[name]
		if slices.Contains(allowed, name) {
			want = "allowed []"
		} else if want == "" {
			want = "denied"
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	o.expect(true, "add this line under permissions in covey.yaml: - queue/jobs: send", "logs reader")
}

func TestIntegrationPermissionsFollowVersionsAndGrants(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	for _, queue := range []string{"shop/jobs", "shop/done", "bank/payments"} {
		o.do("queue create %s", queue)
	}
	dir := folder(t, "main.py", "import covey\ndef handler(e, c): covey.queue(e['to']).send('x')",
		"covey.yaml", "name: f\napp: shop\npermissions:\n  - topic/idle: send\n# kept\nstartTimeout: 1m\n")
	const own, foreign = `invoke shop/f -d {"to":"jobs"}`, `invoke shop/f -d {"to":"payments@bank"}`
	o.do("deploy %s", dir)
	o.expect(false, "- queue/jobs: send", own)
	o.expect(true, `"topic/idle: send"`, "permissions suggest shop/f -o json")
	o.do("permissions suggest shop/f --write %s", dir)
	const want = "name: f\napp: shop\npermissions:\n  - queue/jobs: send\n# kept\nstartTimeout: 1m\n"
	if text, _ := os.ReadFile(filepath.Join(dir, "covey.yaml")); !strings.HasPrefix(string(text), want) {
		t.Fatalf("covey.yaml is now:\n%s", text)
	}
	o.do("deploy %s", dir)
	o.do(own)
	o.do("rollback shop/f")
	o.expect(false, "may not send", own)

	// A destination waits for its permission.
	o.do("deploy %s", dir)
	o.do("trigger create shop/calls f --async --set onSuccess=queue/done")
	o.do(own + " --async --wait")
	o.expect(true, "\"denied\": [\n    \"queue/done: send", "permissions suggest shop/f -o json")
	if page, err := c.client().Browse(t.Context(), "shop", "queue", "done", client.BrowseQuery{}); err != nil || len(page.Items) > 0 {
		t.Errorf("the destination has %v, %v", page, err)
	}

	const deploy = "function update shop/f --set permissions=queue/payments@bank:send"
	o.expect(false, "covey permissions grant bank --to-app shop", deploy)
	token := filepath.Join(folder(t, "token", o.do("token create --scope deploy --only-app shop")), "token")
	o.expect(false, "limited to app shop", "permissions grant bank --to-app shop queue/*:send --token-file %s", token)
	o.do("permissions grant bank --to-app shop queue/pay*:send")
	o.expect(false, "has not granted", "function update shop/f --set permissions=queue/*@bank:send")
	o.do(deploy)
	o.do(foreign)
	o.do("permissions revoke bank --to-app shop")
	o.expect(false, "has not granted", foreign)

	o.do("function update shop/f --unset permissions")
	o.do(own)
	o.do("app limits shop --require-permissions")
	o.expect(false, "- queue/jobs: send", own)
	o.expect(false, "requires a list", "function update shop/f --memory 200MiB")
	await(t, 5*time.Second, "the denial in the audit log", func() error {
		if log := o.do("cluster audit --actor shop/f --app bank --outcome denied"); !strings.Contains(log, "queue/payments") {
			return errors.New(log)
		}
		return nil
	})
}
