package e2e

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"filippo.io/age"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
)

// Every secret value in these tests contains the marker.
const secretMarker = "wombat-4f9d2c71"

// leaks reports whether data has the marker, as text or within base64.
func leaks(data []byte) bool {
	found := bytes.Contains(data, []byte(secretMarker))
	for skip := range 3 {
		found = found || bytes.Contains(data, []byte(base64.StdEncoding.EncodeToString([]byte(secretMarker[skip:skip+12]))))
	}
	return found
}

// assertSealed searches the data directories and the logs of all nodes.
func (c *cluster) assertSealed() {
	c.t.Helper()
	for _, n := range c.nodes {
		searched := 0
		_ = filepath.WalkDir(filepath.Dir(n.dir), func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				data, _ := os.ReadFile(path) // it may be gone by now
				if searched++; leaks(data) {
					c.t.Errorf("%s has a secret", path)
				}
			}
			return nil
		})
		if searched < 5 {
			c.t.Errorf("searched only %d files of %s", searched, n.name)
		}
	}
}

func (c *cluster) setSecret(name, value string) {
	c.t.Helper()
	if err := c.client().PutSecret(c.t.Context(), "default", name, []byte(value)); err != nil {
		c.t.Fatal(err)
	}
}

// answers checks how the response of a function starts.
func answers(ctx context.Context, cl *client.Client, function, want string) error {
	reply, err := cl.Invoke(ctx, &client.Call{Function: function, Body: []byte("{}")})
	if err == nil && !strings.HasPrefix(string(reply.Body), want) {
		err = fmt.Errorf("%s returned %s, want %q", function, reply.Body, want)
	}
	return err
}

func secretReader(t *testing.T) string {
	testenv.Program(t, "/usr/bin/python3")
	return folder(t, "main.py", "import os, time\ndef handler(e, c):\n  if e: os._exit(1)\n  time.sleep(0.02)\n  return os.environ['PLAIN'] + ' ' + os.environ['DB']",
		"covey.yaml", "name: f\nsecrets: [DB=prod/db]\n")
}

func TestIntegrationSecretsStaySealedThroughRotationAndRestore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir, c := secretReader(t), newCluster(t, 3)
	o := operator{t, c.nodes[0].dir}
	c.awaitHealthy(3, formTime)
	const plain, first, second = secretMarker + "-env", secretMarker + "-1", secretMarker + "-2"
	o.expect(false, "covey secret set default/prod/db", "deploy %s", dir)
	o.do("secret set default/prod/db --from-file %s/v", folder(t, "v", first))
	shown := o.do("deploy %s --env PLAIN=%s --min-instances 2 -o json", dir, plain)
	shown += o.do("function update f --env OTHER=%s -o json", plain)
	o.expect(false, "is used by function/", "secret delete default/prod/db --yes")

	ctx, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	for _, n := range slices.Concat(c.nodes, c.nodes) {
		once := c.once(n)
		callers.Go(func() {
			for ctx.Err() == nil {
				if err := answers(t.Context(), once, "f", plain+" "+secretMarker); err != nil {
					t.Errorf("under load: %v", err)
					return
				}
			}
		})
	}
	o.expect(true, `"resealed": 3`, "secret rotate-key -o json")
	c.setSecret("prod/db", second)
	for i := range 60 {
		check(t, answers(t.Context(), c.once(c.nodes[i%3]), "f", plain+" "+second))
	}
	o.expect(true, `"resealed": 3`, "secret rotate-key -o json")
	stop()
	callers.Wait()

	for _, command := range []string{"secret list", "function show f", "function versions f", "logs f"} {
		shown += o.do("%s -o json", command)
	}
	status, _ := covey("status", "-o", "json", "--data-dir", o.dir) // only its text matters here
	if shown += status; status == "" {
		t.Error("covey status printed nothing")
	}
	identity, _ := age.GenerateX25519Identity()
	files := folder(t, "key", identity.String())
	o.do("backup create %s/backup --recipient %s", files, identity.Recipient())
	if leaks([]byte(shown)) || leaks(mustRead(t, files+"/backup")) {
		t.Errorf("a secret is in the backup or in:\n%s", shown)
	}
	if warning, err := c.client().Backup(t.Context(), new(bytes.Buffer)); err != nil || !strings.Contains(warning, "secret default/prod/db") {
		t.Errorf("a backup without a recipient gave the warning %q, %v", warning, err)
	}
	c.assertSealed()
	for _, n := range c.nodes {
		n.kill()
	}

	restore := func(flags string, succeed bool, want string) *cluster {
		n := newNode(t, "restored")
		operator{t, n.dir}.expect(succeed, want, "backup restore %s/backup --name %s --peer %s --gossip %s --advertise 127.0.0.1 %s", files, n.name, n.peer, n.gossip, flags)
		if !succeed {
			return nil
		}
		n.start()
		return &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	}
	other, _ := age.GenerateX25519Identity()
	restore("", false, "give its --identity")
	restore("--identity "+folder(t, "key", other.String())+"/key", false, "decrypt the backup's sealing key")
	r := restore("--identity "+files+"/key", true, "")
	if err := answers(t.Context(), r.client(), "f", plain+" "+second); err != nil {
		t.Error(err)
	}
	r.assertSealed()
	r = restore("--without-key", true, "")
	operator{t, r.nodes[0].dir}.expect(false, "deploy the function again", "invoke f -d {}")
}

func TestIntegrationNodeWithoutKeyStartsFunctionsWithoutVoters(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir, c := secretReader(t), newClusterWith(t, 2, func(i int) []string { return []string{"--node-label", fmt.Sprint("n=", i)} })
	c.setSecret("prod/db", "b")
	operator{t, c.nodes[0].dir}.do("deploy %s --env PLAIN=a --set nodeSelector.n=1", dir)
	if err := answers(t.Context(), c.client(), "f", "a b"); err != nil {
		t.Fatal(err)
	}
	c.nodes[0].kill()
	if _, err := c.once(c.nodes[1]).Invoke(t.Context(), &client.Call{Function: "f", Body: []byte(`{"exit":true}`)}); err == nil {
		t.Fatal("the instance is still running")
	}
	await(t, formTime, "a new instance starts", func() error { return answers(t.Context(), c.once(c.nodes[1]), "f", "a b") })
}

func TestIntegrationFunctionReadsSecretsAsFilesAndThroughAWS(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	for name, value := range map[string]string{"KEY": secretMarker + "\xff", "prod/db": secretMarker, "other": "x"} {
		c.setSecret(name, value)
	}
	dir := folder(t, "covey.yaml", "name: f\nsecrets: [prod/db]\nsecretFiles: [KEY]\npermissions: []\ntimeout: 1m\n", "main.py", `
import os, boto3
def handler(e, c):
    manager, ssm = boto3.client("secretsmanager"), boto3.client("ssm")
    key, db = open(os.environ["KEY_FILE"], "rb").read(), manager.get_secret_value(SecretId="prod/db")
    assert manager.get_secret_value(SecretId="KEY")["SecretBinary"] == key and key.endswith(b"\xff")
    assert manager.get_secret_value(SecretId=db["ARN"], VersionId=db["VersionId"])["SecretString"] == db["SecretString"]
    assert ssm.get_parameter(Name="/prod/db", WithDecryption=True)["Parameter"]["Value"] == db["SecretString"]
    assert [p["Name"] for p in ssm.get_parameters(Names=["/prod/db"])["Parameters"]] == ["/prod/db"]
    assert [p["Name"] for p in ssm.get_parameters_by_path(Path="/prod")["Parameters"]] == ["/prod/db"]
    assert ssm.get_parameters_by_path(Path="/pro", Recursive=True)["Parameters"] == []
    assert not os.access(os.environ["KEY_FILE"], os.W_OK)
    try:
        return manager.get_secret_value(SecretId="other")
    except manager.exceptions.ClientError as e:
        return db["SecretString"] + " " + e.response["Error"]["Code"]
`)
	o.do("deploy %s --env PYTHONPATH=%s", dir, testenv.Dependency(t, "objects-python"))
	if err := answers(t.Context(), c.client(), "f", secretMarker+" AccessDeniedException"); err != nil {
		t.Error(err)
	}
	c.assertSealed()
	o.do("app delete default --yes")
	o.expect(true, "[]", "secret list -o json")
}

func TestIntegrationFunctionReadsSecretsThroughTheExtension(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	c := newCluster(t, 1)
	o := operator{t, c.nodes[0].dir}
	c.setSecret("prod/db", secretMarker)
	c.setSecret("other", "x")
	o.do("bucket create files")
	const manifest = "name: f\nsecrets: [prod/db]\ntimeout: 1m\nenv: {PARAMETERS_SECRETS_EXTENSION_HTTP_PORT: '2773'}\n"
	dir := folder(t, "covey.yaml", manifest, "main.py", `
import boto3, botocore.config, datetime, http.client, json, os, socket, urllib.request
extension = http.client.HTTPConnection("localhost:2773")
def get(path, token=os.environ["AWS_SESSION_TOKEN"]):
    extension.request("GET", path, headers={"X-Aws-Parameters-Secrets-Token": token})
    response = extension.getresponse()
    return response.status, response.read().decode()
secret = json.loads(get("/secretsmanager/get?secretId=prod/db")[1])  # before the first call

def handler(e, c):
    datetime.datetime.strptime(secret["CreatedDate"][:19], "%Y-%m-%dT%H:%M:%S")
    parameter = json.loads(get("/systemsmanager/parameters/get/?name=%2Fprod%2Fdb&withDecryption=true")[1])["Parameter"]
    assert parameter["Value"] == secret["SecretString"]
    assert get("/secretsmanager/get?secretId=prod/db", "")[0] == 401
    assert get("/secretsmanager/get?secretId=prod/db", "wrong")[0] == 401
    assert "AccessDenied" in get("/secretsmanager/get?secretId=other")[1]
    assert "ResourceNotFound" in get("/secretsmanager/get?secretId=prod/db&versionStage=AWSPREVIOUS")[1]
    assert "only the current value" in get("/systemsmanager/parameters/get?name=/prod/db&version=1")[1]
    assert get("/other")[0] == 404
    once = http.client.HTTPConnection("localhost:2773")
    once.request("GET", "/secretsmanager/get?secretId=prod/db", headers={"X-Aws-Parameters-Secrets-Token": os.environ["AWS_SESSION_TOKEN"]})
    once.sock.shutdown(socket.SHUT_WR)
    assert once.getresponse().status == 200
    for version in "s3", "s3v4":  # clients now send the token along
        s3 = boto3.client("s3", config=botocore.config.Config(signature_version=version))
        boto3.client("s3").put_object(Bucket="files", Key="a", Body=version.encode())
        assert urllib.request.urlopen(s3.generate_presigned_url("get_object", {"Bucket": "files", "Key": "a"})).read() == version.encode()
    return secret["SecretString"]
`)
	o.do("deploy %s --env PYTHONPATH=%s", dir, testenv.Dependency(t, "objects-python"))
	if err := answers(t.Context(), c.client(), "f", secretMarker); err != nil {
		t.Error(err)
	}
	for _, variable := range []string{"AWS_ENDPOINT_URL=", "PARAMETERS_SECRETS_EXTENSION_HTTP_PORT=99999"} {
		o.expect(false, "extension is off", "deploy %s --env PYTHONPATH=%s --env %s", dir, testenv.Dependency(t, "objects-python"), variable)
	}
}

func TestIntegrationSettingASecretEndsItsOldValueOrSaysWhyNot(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3")
	c := newCluster(t, 3)
	o := operator{t, c.nodes[0].dir}
	c.awaitHealthy(3, formTime)
	const code = "import os\nassert os.environ['KEY'] != 'bad', 'no such key'\ndef handler(e, c): return os.environ['KEY']"
	c.setSecret("FIRST", "one")
	c.setSecret("SECOND", "other")
	o.do("deploy %s --min-instances 3", folder(t, "main.py", code, "covey.yaml", "name: f\nsecrets: [KEY=FIRST]\n"))
	everywhere := func(want string) {
		t.Helper()
		for _, n := range c.nodes {
			check(t, answers(t.Context(), c.once(n), "f", want))
		}
	}
	everywhere("one")
	c.setSecret("FIRST", "two")
	everywhere("two")

	const warning = "default/f:1 still uses the old value"
	o.expect(false, "no such key", "secret set FIRST --from-file %s/v", folder(t, "v", "bad"))
	status := func() string { return fmt.Sprint(covey("status", "--data-dir", o.dir)) }
	await(t, formTime, "the status names the function", func() error {
		if got := status(); !strings.Contains(got, warning) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
	c.setSecret("FIRST", "three")
	everywhere("three")
	if got := status(); strings.Contains(got, warning) {
		t.Errorf("after the fix, the status is %s", got)
	}

	// A version without an alias can still be called.
	o.do("deploy %s --yes", folder(t, "main.py", code, "covey.yaml", "name: f\nsecrets: [KEY=SECOND]\n"))
	o.expect(true, "three", "invoke f:1 -d {}")
	c.setSecret("FIRST", "four")
	o.expect(true, "four", "invoke f:1 -d {}")
	o.do("secret delete FIRST --yes")
	o.expect(false, "has no secret FIRST", "invoke f:1 -d {}")

	c.nodes[2].kill()
	await(t, formTime, "an unused secret needs only a quorum", func() error {
		return c.client().PutSecret(t.Context(), "default", "UNUSED", []byte("x"))
	})
	o.expect(false, c.nodes[2].name+" has not confirmed", "secret set SECOND --from-file %s/v", folder(t, "v", "five"))
}
