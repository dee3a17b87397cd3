package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/covey-dev/covey/test/s3test"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

var s3Credentials = []string{"AWS_ACCESS_KEY_ID=" + testnet.S3Key, "AWS_SECRET_ACCESS_KEY=" + testnet.S3Secret, "AWS_EC2_METADATA_DISABLED=true"}

func serveS3(t *testing.T, store http.Handler) (url string) {
	server := httptest.NewServer(store)
	t.Cleanup(server.Close)
	return "s3://covey/prod?region=us-east-1&endpoint=" + server.URL
}

func TestStatusSaysIfDeletingFreesNoSpace(t *testing.T) {
	t.Parallel()
	blobs, backups := new(s3test.Memory), new(s3test.Memory)
	blobs.Locked.Store(true)
	backups.Locked.Store(true)
	n := newNode(t, "node-1")
	n.env = s3Credentials
	n.start("--init", "--blob-store", serveS3(t, s3test.Strict(blobs)))
	o := operator{t, n.dir}
	o.awaitSaid("deleting frees no space in s3://covey", "status")

	destination := serveS3(t, s3test.Strict(backups))
	o.do("backup schedule set %s --every 1s --keep 1", destination)
	o.awaitSaid("old backups were not deleted on node-1: deleting frees no space", "status")
}

func TestIntegrationRetentionFreesSpaceInAStrictStore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	endpoint := testnet.StrictSeaweedFS(t)
	admin, err := minio.New(strings.TrimPrefix(endpoint, "http://"), &minio.Options{Creds: credentials.NewStaticV4(testnet.S3Key, testnet.S3Secret, "")})
	check(t, err)
	n := newNode(t, "node-1")
	n.env = s3Credentials
	n.start("--init", "--runtimes", "plugin", "--blob-store", "s3://covey/prod?endpoint="+endpoint)
	o := operator{t, n.dir}
	o.do("backup schedule set s3://covey/backups?endpoint=%s --every 1s --keep 2", endpoint)
	seen := map[string]bool{}
	testenv.Within(t, 3*testenv.Timeout, "only the newest of many backups take space", func() error {
		var stored []string
		for v := range admin.ListObjectsIter(t.Context(), "covey", minio.ListObjectsOptions{Prefix: "backups/", Recursive: true, WithVersions: true}) {
			if v.Err != nil || v.VersionID == "null" {
				return errors.Join(errors.New("the bucket lists no versions"), v.Err)
			}
			seen[v.Key] = true
			stored = append(stored, v.Key)
		}
		if len(seen) < 6 || len(stored) > 3 {
			return fmt.Errorf("of %d backups, the bucket stores %q", len(seen), stored)
		}
		return nil
	})
	if status := o.do("status"); strings.Contains(status, "frees no space") {
		t.Error(status)
	}
}

func TestThePackagedUnitFindsAWSCredentials(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile("../../scripts/packaging/covey.service")
	check(t, err)
	home := folder(t, ".aws/credentials", "[default]\naws_access_key_id = ann\naws_secret_access_key = quail\n")
	n := newNode(t, "node-1")
	n.env = []string{"HOME=", "AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=", "AWS_EC2_METADATA_DISABLED=true"} // a unit inherits none of them
	if strings.Contains(string(unit), "\nUser=") {                                                              // see $HOME in systemd.exec(5)
		n.env = append(n.env, "HOME="+home)
	}
	bucket := new(s3test.Memory)
	n.start("--init", "--blob-store", serveS3(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Authorization"), "Credential=ann/") {
			bucket.ServeHTTP(w, r)
		} else {
			w.WriteHeader(http.StatusForbidden)
		}
	})))
	testenv.Until(t, "the cluster writes its marker", func() bool { visible, _ := bucket.Count(); return visible > 0 })
}
