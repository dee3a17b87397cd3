package e2e

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"image/jpeg"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// examples are the functions that plugins/examples has for each kind of trigger.
const examples = "../../plugins/examples/"

// TestIntegrationExamplesOfEventsWorkTogether deploys each example with its triggers
// and sends it an event.
func TestIntegrationExamplesOfEventsWorkTogether(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Integration(t)
	c := newCluster(t, 1)
	node, cl := c.nodes[0], c.client()
	have, err := c.list(node)
	if err != nil {
		t.Fatal(err)
	}
	if runtimes := fmt.Sprint(have[0].Runtimes); !strings.Contains(runtimes, "python") || !strings.Contains(runtimes, "nodejs") {
		testenv.Missing(t, "Python and Node.js")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c.covey("deploy", "thumbnail", examples+"thumbnail", "--set", "permissions=bucket/photos: get", "--data-dir", node.dir)
	names := []string{"invoice", "parcel", "stock", "sensor-totals", "price-alert", "nightly-report", "github-webhook", "photo-thumbnail"}
	for _, name := range names {
		c.covey("deploy", examples+"events/"+name, "--data-dir", node.dir)
	}
	put := func(table, key, value string) {
		t.Helper()
		if _, err := cl.PutItem(ctx, "default", table, key, []byte(value), client.ItemWrite{}); err != nil {
			t.Fatal(err)
		}
	}
	put("stock", "nest box", `{"left":10,"orders":[]}`)
	put("stock", "sunflower seed", `{"left":5,"orders":[]}`)
	put("prices", "nest box", `{"cents":2450}`)
	put("prices", "nest box", `{"cents":1999}`)
	publish := func(kind, name, text string) {
		t.Helper()
		if _, err := cl.Publish(ctx, "default", kind, name, wire.Publication{Event: wire.Event{ContentType: "application/json", Text: text}}); err != nil {
			t.Fatal(err)
		}
	}
	publish("topic", "orders", string(mustRead(t, examples+"events/testdata/order.json")))
	for n := 1; n <= 5; n++ {
		publish("stream", "readings", fmt.Sprintf(`{"sensor":"roof","n":%d,"value":%d}`, n, n*10))
	}
	photo := mustRead(t, examples+"thumbnail/testdata/photo.jpg")
	id, secret := c.accessKey()
	s3, err := minio.New(node.api, &minio.Options{Creds: credentials.NewStaticV4(id, secret, "")})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"cover.jpg", "trip/1.jpg"} {
		if _, err := s3.PutObject(ctx, "photos", key, bytes.NewReader(photo), int64(len(photo)), minio.PutObjectOptions{ContentType: "image/jpeg"}); err != nil {
			t.Fatal(err)
		}
	}
	push(ctx, t, node, mustRead(t, examples+"events/testdata/push.json"))

	object := func(bucket, key, part string) func() error {
		return func() error {
			var b bytes.Buffer
			err := cl.GetObject(ctx, "default", bucket, key, &b)
			if err == nil && !strings.Contains(b.String(), part) {
				err = fmt.Errorf("it is %q", b.String())
			}
			return err
		}
	}
	item := func(table, key, part string) func() error {
		return func() error {
			value, _, err := cl.Item(ctx, "default", table, key)
			if err == nil && !strings.Contains(string(value), part) {
				err = fmt.Errorf("it is %s", value)
			}
			return err
		}
	}
	queued := func(queue, part string) func() error {
		return func() error {
			page, err := cl.Browse(ctx, "default", "queue", queue, client.BrowseQuery{})
			if err == nil && (len(page.Items) != 1 || !strings.Contains(string(page.Items[0].Content()), part)) {
				err = fmt.Errorf("the queue has %d messages", len(page.Items))
			}
			return err
		}
	}
	// The report runs once, and lists the nest boxes only after the order has made them scarce.
	await(t, 2*time.Minute, "stock", item("stock", "nest box", `"left":8`))
	var soon string
	testenv.Poll(t, func() error { // a time that has passed is refused
		soon = time.Now().Add(2 * time.Second).UTC().Format("2006-01-02T15:04:05")
		_, err := cl.PutTrigger(ctx, "default", "tonight", wire.TriggerSpec{Function: "nightly-report", Schedule: "at(" + soon + ")"}, 0)
		return err
	})
	for what, check := range map[string]func() error{
		"invoice":   object("invoices", "A-1007.txt", "61.95"),
		"parcel":    queued("shipping", "A-1007"),
		"totals":    item("sensors", "roof", `"sum":150`),
		"build":     queued("builds", "birds/nest"),
		"report":    object("reports", "stock/"+soon[:10]+".csv", "nest box,"),
		"cover":     object("thumbnails", "cover.jpg", ""),
		"thumbnail": func() error { return smallPicture(ctx, cl) },
		"alert": func() error {
			page, err := cl.Read(ctx, "default", "topic", "price-drops", client.ReadQuery{})
			if err == nil && len(page.Items) != 1 {
				err = fmt.Errorf("%d notifications", len(page.Items))
			}
			return err
		},
	} {
		await(t, 2*time.Minute, what, check)
	}
	for _, name := range names {
		suggested := c.covey("permissions", "suggest", name, "--data-dir", node.dir)
		suggested = strings.TrimSuffix(suggested, "network: [none]\n") // nodes without root cannot enforce that
		if !strings.Contains(string(mustRead(t, examples+"events/"+name+"/covey.yaml")), suggested) {
			t.Errorf("%s does not run under its suggested lists:\n%s", name, suggested)
		}
	}
}

func mustRead(t *testing.T, file string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.FromSlash(file))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// push sends a webhook as GitHub does, signed with the key in the example's covey.yaml.
func push(ctx context.Context, t *testing.T, n *node, body []byte) {
	t.Helper()
	mac := hmac.New(sha256.New, []byte("change-me"))
	mac.Write(body)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.api+"/app/default/github", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-GitHub-Event", "push")
	req.Header.Set("X-GitHub-Delivery", "72d3162e-cc78-11e3-81ab-4c9367dc0958")
	req.Header.Set("X-Hub-Signature-256", "sha256="+hex.EncodeToString(mac.Sum(nil)))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, resp.Body.Close()); err != nil || resp.StatusCode != http.StatusAccepted {
		t.Errorf("the webhook was answered %d %s, %v", resp.StatusCode, answer, err)
	}
}

func smallPicture(ctx context.Context, cl *client.Client) error {
	var b bytes.Buffer
	if err := cl.GetObject(ctx, "default", "thumbnails", "trip/1.jpg", &b); err != nil {
		return err
	}
	picture, err := jpeg.DecodeConfig(&b)
	if err == nil && max(picture.Width, picture.Height) != 320 {
		err = fmt.Errorf("it has %d×%d pixels", picture.Width, picture.Height)
	}
	return err
}
