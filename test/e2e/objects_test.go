package e2e

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// photoShop is the app "shop" with the bucket "photos" and the queue "jobs".
type photoShop struct {
	operator
	c *cluster
}

func newPhotoShop(t *testing.T, c *cluster) photoShop {
	s := photoShop{operator{t, c.nodes[0].dir}, c}
	s.do("bucket create shop/photos")
	s.do("queue create shop/jobs")
	return s
}

// deploy deploys a function of testdata/objects. Its libraries are installed on the machine.
func (s photoShop) deploy(name, flags string) {
	s.t.Helper()
	s.do("deploy shop/%s testdata/objects/%[1]s --set startTimeout=1m --timeout 10m %s %s", name, flags, map[string]string{
		"boto": "--runtime lambda --handler app.handler --env PYTHONPATH=" + testenv.Dependency(s.t, "objects-python"),
		"sdk":  "--runtime lambda --handler index.handler --env NODE_PATH=" + testenv.Dependency(s.t, "objects-node") + "/node_modules",
	}[name])
}

// call invokes a function, whose output must contain want.
func (s photoShop) call(want any, name string, event ...string) string {
	s.t.Helper()
	payload, _ := json.Marshal(event)
	reply, err := s.c.once(s.c.nodes[0]).Invoke(s.t.Context(), &client.Call{App: "shop", Function: name, Body: payload})
	if err != nil {
		s.t.Fatalf("%s %s: %v", name, event, err)
	}
	if !strings.Contains(string(reply.Body), fmt.Sprint(want)) {
		s.t.Errorf("%s %s returned %s, want %v", name, event, reply.Body, want)
	}
	return string(reply.Body)
}

// transfer sends a request to the bucket and copies the response to out.
func (s photoShop) transfer(method, path string, in io.Reader, out io.Writer) {
	s.t.Helper()
	r, _ := http.NewRequestWithContext(s.t.Context(), method, s.c.nodes[0].url()+"/s3/shop/photos"+path, in)
	r.Header.Set("Authorization", "Bearer "+s.c.token)
	resp, err := webClient().Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(out, resp.Body); err != nil || resp.StatusCode >= 300 {
		s.t.Fatalf("%s %s: %s, %v", method, path, resp.Status, err)
	}
}

// putNoise stores an object and returns its checksum.
func (s photoShop) putNoise(key string, size int64) uint32 {
	sum := crc32.NewIEEE()
	s.transfer("PUT", "/"+key, io.TeeReader(io.LimitReader(rand.NewChaCha8([32]byte{}), size), sum), io.Discard)
	return sum.Sum32()
}

// growth returns by how many MiB the daemon grew at most while work ran.
func (n *node) growth(work func()) (most int64) {
	before, done := n.anonymousMemory(), make(chan struct{})
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer close(done)
	sampler.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(20 * time.Millisecond):
				most = max(most, (n.anonymousMemory()-before)>>20)
			}
		}
	})
	work()
	return
}

func TestIntegrationObjectsStream(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	objectsStream(t, 130<<20, 2000) // a whole number of the SDKs' parts
}

func TestSoakObjectsStream(t *testing.T) {
	testenv.Slow(t)
	objectsStream(t, 2<<30, 4600)
}

// objectsStream has functions of 128 MiB copy an object that is larger than they are.
func objectsStream(t *testing.T, size int64, pixels int) {
	testenv.Root(t)
	s, dir := newPhotoShop(t, newCluster(t, 1)), t.TempDir()
	shell(t, `PYTHONPATH=$1 /usr/bin/python3 -c "import os; from PIL import Image
Image.frombytes('RGB', ($2, $2), os.urandom(3 * $2 * $2)).save('$3/photo.jpg', quality=100)"`, testenv.Dependency(t, "objects-python"), fmt.Sprint(pixels), dir)
	photo, err := os.ReadFile(dir + "/photo.jpg")
	if err := cmp.Or(err, testenv.Build(dir, "test/e2e/testdata/objects/copier")); err != nil {
		t.Fatal(err)
	}
	s.transfer("PUT", "/photo.jpg", bytes.NewReader(photo), io.Discard)
	s.deploy("boto", "")
	t.Logf("made a thumbnail of %s bytes", s.call(len(photo), "boto", "thumbnail", "photo.jpg"))

	s.deploy("boto", "--memory 128MiB")
	s.deploy("python", "--memory 128MiB --runtime python")
	s.deploy("nodejs", "--memory 128MiB --runtime nodejs")
	s.do("deploy shop/go %s/copier --memory 128MiB --timeout 10m", dir)
	limit := testenv.Size(size>>20, 64) // in MiB; the short run allows for a late garbage collection
	medium, large := s.putNoise("medium", 7e6), s.putNoise("large", size)
	for _, name := range []string{"boto", "python", "nodejs", "go"} {
		s.call(medium, name, "whole", "medium")
		growth, sum := s.c.nodes[0].growth(func() { s.call("", name, "copy", "large", "copy") }), crc32.NewIEEE()
		s.transfer("GET", "/copy", nil, sum)
		s.transfer("DELETE", "/copy", nil, io.Discard)
		if t.Logf("%s: the daemon grew by %d MiB", name, growth); growth >= limit || sum.Sum32() != large {
			t.Errorf("%s: checksum %x, want %x and less than %d MiB", name, sum.Sum32(), large, limit)
		}
	}
	var listings strings.Builder
	s.transfer("GET", "", nil, &listings)
	if s.transfer("GET", "?uploads", nil, &listings); strings.Contains(listings.String(), "torn") {
		t.Errorf("a failed write left something behind: %s", &listings)
	}
}

// The functions run on the first node, and browsers reach only the second.
func TestIntegrationAWSClientsFindCovey(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	chromium, playwright := testenv.Program(t, "chromium-headless-shell"), testenv.Dependency(t, "playwright")
	world := testnet.Enter(t, builtVariable+"="+filepath.Dir(coveyBin))
	if world == nil {
		return
	}
	const sqs = "sqs.us-east-1.amazonaws.com"
	l, err := tls.Listen("tcp", testnet.Public+":443", world.TLS(sqs, "datasets.s3.amazonaws.com", "www.files.example.com"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "the real one") }))
	for _, name := range []string{sqs, "datasets.s3.amazonaws.com", "www.files.example.com", "shop.example.org"} {
		world.SetDNS(name, "A "+testnet.Public)
	}
	c := newClusterWith(t, 2, func(i int) []string {
		return []string{"--public-url", "https://files.example.com:8443", "--https", []string{"127.0.0.1", testnet.Public}[i] + ":8443", "--node-label", fmt.Sprint("n=", i)}
	})
	s := newPhotoShop(t, c)
	for _, name := range []string{"files.example.com", "photos.files.example.com"} {
		world.SetDNS(name, "A "+testnet.Public)
		cert, key := writeCertificate(t, world, name)
		s.do("domain create %s --app shop", name)
		s.do("domain import %s %s %s", name, cert, key)
	}
	s.deploy("boto", "--set nodeSelector.n=0")
	s.deploy("sdk", "--set nodeSelector.n=0 --set network=none")

	s.call(`["photos"]`, "boto", "invoke", "send")
	const queue = "/000000000000/jobs"
	s.call("https://files.example.com:8443/", "sdk", "send", "https://"+sqs+queue, "https://files.example.com:8443"+queue, "http://"+c.nodes[1].api+queue)
	page, err := c.client(c.nodes[0]).Browse(t.Context(), "shop", "queue", "jobs", client.BrowseQuery{})
	if err != nil || len(page.Items) != 4 || page.Items[0].Attributes["depth"] != "2" || page.Items[0].Attributes["caller"] != "shop/boto:1" {
		t.Errorf("the queue holds %+v, %v", page, err)
	}
	s.call("from v2", "sdk", "legacy")
	s.call("DescribeLimits", "sdk", "kinesis")
	s.call("DescribeLimits", "sdk", "kinesis", "http://"+c.nodes[0].api)
	shell(t, `curl -fsS --http2-prior-knowledge "http://$1/readyz"`, c.nodes[0].api)
	s.call("403", "boto", "fetch", "http://"+c.nodes[0].api+"/v1/status", c.token)
	s.call("the real one", "boto", "fetch", "https://datasets.s3.amazonaws.com/")
	s.call("the real one", "boto", "fetch", "https://www.files.example.com/")
	python, javascript := s.call("AWSAccessKeyId", "boto", "sign"), s.call("X-Amz-Signature", "sdk", "sign")
	for _, setting := range []string{"--set network=internet --env AWS_ACCESS_KEY_ID=AKIA", "--set network=" + sqs} {
		s.deploy("sdk", "--yes --set nodeSelector.n=0 "+setting)
		s.call("the real one", "sdk", "fetch", "https://"+sqs)
	}

	var urls []struct{ Get string }
	if err := json.Unmarshal([]byte(python), &urls); err != nil {
		t.Fatal(err)
	}
	responds := func(url, status string) {
		t.Helper()
		testenv.Until(t, url+" returns "+status, func() bool { return strings.Contains(fmt.Sprint(get(url)), status) })
	}
	responds(urls[0].Get, "404 Not")
	shell(t, `NODE_PATH=$1/node_modules HOME=$2 /usr/bin/node testdata/objects/browser.js "$3" "$4" "$5"`, playwright, t.TempDir(), chromium, python, javascript)
	s.do("function delete shop/boto --yes")
	responds(urls[0].Get, "403 Forb")

	// The second node is not a voter, so it lacks the secret for a version 2 signature.
	id, secret := c.accessKey("--scope", "read")
	mac := hmac.New(sha1.New, []byte(secret))
	fmt.Fprint(mac, "GET\n\n\n9999999999\n/s3/shop/photos/absent")
	query := url.Values{"AWSAccessKeyId": {id}, "Expires": {"9999999999"}, "Signature": {base64.StdEncoding.EncodeToString(mac.Sum(nil))}}
	responds("http://"+c.nodes[1].api+"/s3/shop/photos/absent?"+query.Encode(), "404 Not")
	responds("http://"+c.nodes[1].api+"/s3/shop/photos/other?"+query.Encode(), "403 Forb")
}
