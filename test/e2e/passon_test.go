package e2e

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// motoServer stands in for AWS. It checks every signature, and accepts one access key.
type motoServer struct {
	address, keyID, secret string
	// clientID belongs to a user pool with the user ann.
	clientID string
}

// startMoto runs the server without a network, on a socket that it inherits.
func startMoto(t *testing.T) motoServer {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer listener.Close()
	socket, err := listener.(*net.TCPListener).File()
	check(t, err)
	defer socket.Close()
	cmd := exec.CommandContext(t.Context(), awsPython, "-S", "testdata/moto_server.py")
	cmd.Env = awsEnvironment(t, "PYTHONPATH="+testenv.Dependency(t, "moto"))
	cmd.ExtraFiles = []*os.File{socket}
	cmd.Stderr = t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Cloneflags: syscall.CLONE_NEWNET}
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, startProcess(cmd))
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	check(t, out.(*os.File).SetReadDeadline(time.Now().Add(3*testenv.Timeout)))
	m := motoServer{address: listener.Addr().String()}
	_, err = fmt.Fscanln(out, &m.keyID, &m.secret, &m.clientID)
	check(t, err)
	return m
}

// data returns everything that the server stores, as JSON.
func (m motoServer) data(t *testing.T) string {
	t.Helper()
	resp, err := webClient().Get("http://" + m.address + "/moto-api/data.json")
	check(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	check(t, err)
	return string(text)
}

func TestIntegrationOtherServicesArePassedOn(t *testing.T) {
	testenv.Slow(t)
	testenv.Root(t)
	testenv.Program(t, awsPython)
	testenv.Program(t, systemNode)
	app := shopApp{dir: t.TempDir(), variables: map[string]string{
		"PYTHON_PACKAGES": testenv.Dependency(t, "dynamodb-python"),
		"NODE_MODULES":    filepath.Join(testenv.Dependency(t, "services-node"), "node_modules"),
	}}
	check(t, os.CopyFS(app.dir, os.DirFS("testdata/passon")))
	t.Parallel()
	c := newClusterWith(t, 3, func(i int) []string {
		return []string{"--node-label", fmt.Sprint("name=node-", i+1), "--unrestricted-network=false"}
	})
	c.awaitHealthy(3, formTime)
	moto := startMoto(t)
	// The functions run on another node than the one that gets the commands.
	s := &shopCluster{operator: operator{t, c.nodes[1].dir}, follower: c.nodes[2]}
	s.deploy(app)
	const order = `invoke shop/%s -d {"id":"%[1]s"}`
	clients := []string{"boto3", "javascript"}
	connect := func(secret string) {
		s.do("connection create shop/aws aws://eu-west-1 --replace --service ses,kms,cognito-idp --endpoint http://%s --access-key-id %s --secret-access-key=%s",
			moto.address, moto.keyID, secret)
	}
	// reports waits for a text, because another node may not have applied the last command yet.
	reports := func(want, format string, args ...any) string {
		t.Helper()
		var text string
		testenv.Eventually(t, want, func() error {
			out, err := covey(append(strings.Fields(fmt.Sprintf(format, args...)), "--data-dir", s.dir)...)
			if text = fmt.Sprint(out, err); !strings.Contains(text, want) {
				return fmt.Errorf("got %s", text)
			}
			return nil
		})
		return text
	}

	const remedy = "covey connection create shop/aws aws://REGION --service kms"
	for _, client := range clients {
		s.expect(false, remedy, order, client)
	}
	reports(remedy, "status")

	connect("another-secret")
	reports("--private-network", order, "boto3")
	s.do("app limits shop --private-network %s", moto.address)
	// The server refuses the right key ID with the wrong secret, so it does check signatures.
	reports("SignatureDoesNotMatch", order, "boto3")
	s.expect(false, "function error", order, "javascript") // moto refuses in XML, which this SDK cannot read from KMS
	reports("the server refuses its key", "status")
	reports("the server refuses its key", "connection list shop")

	connect(moto.secret)
	for _, client := range clients {
		out := reports("arn:aws:kms:eu-west-1:123456789012:key/", order, client)
		if !strings.Contains(out, `"4242"`) || !strings.Contains(out, "AWS_SECRET_ACCESS_KEY") {
			t.Errorf("%s did not decrypt its item or show its environment: %s", client, out)
		}
		out += s.do("connection show shop/aws -o json")
		if strings.Contains(out, moto.secret) || strings.Contains(out, moto.keyID) {
			t.Errorf("the key is visible: %s", out)
		}
		s.do("item get shop/orders:%s", client)
	}
	stored := moto.data(t)
	for _, subject := range []string{"receipt-boto3", "receipt-javascript", "second-javascript"} {
		if !strings.Contains(stored, subject) {
			t.Errorf("SES did not get the email %s", subject)
		}
	}
	if out := reports("service/kms", "connection list shop"); strings.Contains(out, "refuses") {
		t.Errorf("the problem outlasts its cause: %s", out)
	}

	// The SDKs do not sign InitiateAuth.
	const login = `invoke shop/%s -d {"service":"cognito-idp","operation":"initiate_auth","input":` +
		`{"ClientId":%q,"AuthFlow":"USER_PASSWORD_AUTH","AuthParameters":{"USERNAME":"ann","PASSWORD":"Permanent-1"}}}`
	s.expect(true, "AccessToken", login, "login", moto.clientID)
	s.expect(false, "service/cognito-idp: call", login, "unlisted", moto.clientID)
	s.expect(false, "service/kms: call", `invoke shop/unlisted -d {"service":"kms","operation":"list_keys"}`)
	s.expect(false, "service/kms: call", `invoke shop/login -d {"service":"kms","operation":"list_keys"}`)
	s.expect(false, "does not support the sts operation GetSessionToken", `invoke shop/login -d {"service":"sts","operation":"get_session_token"}`)
	s.expect(true, "do not pass presigned URLs on", `invoke shop/login -d {"service":"ses","operation":"get_send_quota","input":{},"presign":true}`)

	s.do("connection pause shop/aws")
	reports("covey connection resume shop/aws", order, "boto3")
}
