//go:build linux

package testnet

import (
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/s3test"
	"github.com/covey-dev/covey/test/testenv"
)

// The credentials that [SeaweedFS] accepts.
const S3Key, S3Secret = "covey", "covey-test-secret"

// signedCurl holds the flags with which curl signs a request to [SeaweedFS].
var signedCurl = []string{
	"--silent", "--fail", "--noproxy", "*", "--max-time", "30", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", S3Key + ":" + S3Secret,
	"-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD",
}

// SeaweedFS runs an S3 store on loopback until the test ends, and returns its URL. It has
// one bucket, named "covey".
func SeaweedFS(t *testing.T) string {
	t.Helper()
	weed := testenv.Dependency(t, "seaweedfs") + "/bin/weed"
	dir := t.TempDir()
	testenv.Program(t, "curl")
	identities := `{"identities": [{"name": "test", "credentials": [{"accessKey": "` + S3Key + `", "secretKey": "` + S3Secret + `"}], "actions": ["Admin"]}]}`
	if err := os.WriteFile(dir+"/s3.json", []byte(identities), 0o600); err != nil {
		t.Fatal(err)
	}
	args := strings.Fields(`server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none
		-master.volumeSizeLimitMB=1024 -volume.max=100 -volume.minFreeSpace=0 -filer.localSocket=filer.sock
		-s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.localSocket=s3.sock`)
	var address string
	for _, flag := range strings.Fields("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc s3.port") {
		address = loopback.Address(t)
		_, port, _ := net.SplitHostPort(address)
		args = append(args, "-"+flag+"="+port)
	}
	cmd := exec.Command(weed, args...)
	cmd.Dir = dir
	cmd.Env = []string{"HOME=" + dir, "TMPDIR=" + dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	endpoint := "http://" + address
	// The probe creates the bucket and waits until a volume accepts writes.
	probe := []string{"sh", "-c", `curl "$@" -X PUT "$0"; head -c 9999 /dev/zero | curl "$@" -X PUT --data-binary @- "$0/ready"`, endpoint + "/covey"}
	(&Net{t: t}).serve(cmd, append(probe, signedCurl...)...)
	t.Cleanup(func() { _ = cmd.Process.Kill() }) // a graceful stop takes many seconds
	return endpoint
}

// StrictSeaweedFS is [SeaweedFS] with the rules of [s3test.Strict], and with versioning for its bucket.
func StrictSeaweedFS(t *testing.T) string {
	t.Helper()
	store, err := url.Parse(SeaweedFS(t))
	if err != nil {
		t.Fatal(err)
	}
	const enable = `<VersioningConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Status>Enabled</Status></VersioningConfiguration>`
	request := []string{"-X", "PUT", "-H", "Content-Type: application/xml", "-d", enable, store.String() + "/covey?versioning="}
	if out, err := exec.Command("curl", append(request, signedCurl...)...).CombinedOutput(); err != nil {
		t.Fatalf("turn on versioning: %v\n%s", err, out)
	}
	front := httptest.NewServer(s3test.Strict(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(store)
		r.Out.Host = r.In.Host // it is signed
	}}))
	t.Cleanup(front.Close)
	return front.URL
}
