package e2e

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// The proxy ends each download early, and in good order, as one does that speaks HTTP/1.0 to a dying node.
func TestCutDownloadsFailAndLeaveNoFile(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	n := c.nodes[0]
	c.deploy("noted", wire.FunctionSpec{})
	c.covey("bucket", "create", "files", "--data-dir", n.dir)
	c.covey("object", "copy", folder(t, "big", strings.Repeat("x", 1<<20))+"/big", "files:big", "--data-dir", n.dir)
	var passed atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.api})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	proxy.ModifyResponse = func(resp *http.Response) error {
		resp.Header.Del("Content-Length")
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(resp.Body, passed.Load()), resp.Body}
		return nil
	}
	front := httptest.NewServer(proxy)
	defer front.Close()
	for _, command := range []string{"backup create", "function download noted", "object copy files:big"} {
		for limit, wantFiles := range map[int64]int{512 << 10: 0, 1 << 30: 1} {
			passed.Store(limit)
			dir := t.TempDir()
			_, err := covey(append(strings.Fields(command), dir+"/file", "--addr", front.URL, "--token-file", n.dir+"/admin.token")...)
			if files, _ := os.ReadDir(dir); len(files) != wantFiles || (err == nil) != (wantFiles == 1) {
				t.Errorf("%s, cut after %d bytes: got %v and the files %v", command, limit, err, files)
			}
		}
	}
	value := strings.Repeat("1", 2000)
	c.covey("table", "create", "items", "--data-dir", n.dir)
	c.covey("item", "put", "items:key", value, "--data-dir", n.dir)
	c.covey("deploy", "echo", filepath.Join(filepath.Dir(coveyBin), "echo"), "--data-dir", n.dir)
	for _, command := range []string{"item get items:key", "invoke echo -d " + value} {
		for limit, succeeds := range map[int64]bool{1000: false, 1 << 30: true} {
			passed.Store(limit)
			if _, err := covey(append(strings.Fields(command), "--addr", front.URL, "--token-file", n.dir+"/admin.token")...); (err == nil) != succeeds {
				t.Errorf("%.20s, cut after %d bytes: got %v", command, limit, err)
			}
		}
	}
}

func TestBackupThatSkipsDataReplacesNoFile(t *testing.T) {
	t.Parallel()
	o := operator{t, newCluster(t, 1).nodes[0].dir}
	content := strings.Repeat("x", 200_000)
	dir := folder(t, "big", content)
	o.do("bucket create files")
	o.do("object copy %s/big files:big", dir)
	o.do("backup create %s/backup", dir)
	whole := string(mustRead(t, dir+"/backup"))
	lost := sha256.Sum256([]byte(content))
	check(t, os.Remove(fmt.Sprintf("%s/blobs/objects/%x/%x", o.dir, lost[:1], lost)))
	o.expect(false, "the earlier backup stays", "backup create %s/backup", dir)
	if string(mustRead(t, dir+"/backup")) != whole {
		t.Error("the whole backup is gone")
	}
	o.expect(false, "the rest can be restored", "backup create %s/other", dir)
}

func TestDyingNodeResetsAStreamOfHTTP10(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	conn, err := net.Dial("tcp", c.nodes[0].api)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testenv.Timeout))
	fmt.Fprintf(conn, "GET /v1/top HTTP/1.0\r\nAuthorization: Bearer %s\r\n\r\n", c.token)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatal(resp, err)
	}
	c.nodes[0].kill()
	if _, err := io.Copy(io.Discard, resp.Body); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the stream ended with %v", err)
	}
}
