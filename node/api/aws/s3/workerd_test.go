package s3_test

import (
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/node/api/aws/s3"
)

func TestOnlyADeployerChangesAWorkersData(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	cluster := statetest.New(t)
	for name, bucket := range map[string]string{"worker": "worker-state", "other": ""} {
		cluster.Deploy("shop", name, &clusterpb.VersionConfig{StateBucket: bucket})
		cluster.Source(&clusterpb.Source{Kind: "bucket", App: "shop", Name: name + "-state"})
	}
	s := newServerOf(t, s3.Sources{Control: cluster})
	put := func(key, bucket string) error {
		_, err := s.minio(key).PutObject(ctx, bucket, "x", strings.NewReader("x"), 1, minio.PutObjectOptions{})
		return err
	}
	for key, bucket := range map[string]string{shopKey: "worker-state", callerKey: "other-state"} {
		if err := put(key, bucket); err != nil {
			t.Fatalf("%s writes to %s: %v", key, bucket, err)
		}
	}
	wantCode(t, put(callerKey, "worker-state"), "AccessDenied")
	wantCode(t, s.minio(callerKey).RemoveObject(ctx, "worker-state", "x", minio.RemoveObjectOptions{}), "AccessDenied")
}
