package repotest

import (
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// core lists the folders that must not know other platforms. A translator in clouds states a behavior instead.
var core = []string{"cluster", "scheduler", "executor", "node/invoke"}

// s3Client is exempt. S3's API is Covey's own design, and its clients take their keys from variables that begin with AWS_.
const s3Client = "cluster/blob/s3store"

// formatOne is exempt, because it reads what was stored before there were fields and traits for these things.
const formatOne = "cluster/state/format1.go"

// vendorWords are the names of other platforms and of their products. Each must be a whole word or a whole part of
// a name, such as the second one of PutAwsSdk.
var vendorWords = strings.Fields(`aws amazon amz arn boto boto3 cloudformation dynamo dynamodb eventbridge kinesis lambda sns sqs
	cloudflare d1 r2 workerd wrangler azure google firebase firestore heroku vercel`)

var (
	nameParts = regexp.MustCompile(`[A-Z]?[a-z]+\d*|[A-Z]+\d*`)
	// acronymEnd finds the gap in a name such as AWSClient.
	acronymEnd = regexp.MustCompile(`([A-Z])([A-Z][a-z])`)
	// Python has worker processes too, so only a capital within a text means Cloudflare's product.
	productInText = regexp.MustCompile(` Workers?\b|Durable Object|AWS[A-Z]`)
)

func TestTheCoreNamesNoVendor(t *testing.T) {
	t.Parallel()
	files := map[string]string{}
	for _, s := range sources(t) {
		if !s.test() {
			files[s.path] = s.text
		}
	}
	protos, err := filepath.Glob("../../cluster/*/*.proto")
	if err != nil || len(protos) == 0 {
		t.Fatalf("found no protobuf files: %v", err)
	}
	for _, path := range protos {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files[strings.TrimPrefix(path, "../../")] = string(text)
	}
	for path, text := range files {
		if within(path, s3Client) || path == formatOne || !slices.ContainsFunc(core, func(folder string) bool { return within(path, folder) }) {
			continue
		}
		for _, found := range vendorsIn(text) {
			t.Errorf("%s has %s; add a field or a trait that says what must happen, and set it in clouds", path, found)
		}
	}
}

func TestVendorsAreFound(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]bool{
		`op.PutAwsSdk`:                         true,
		`view.AWSSDK()`:                        true,
		`NewSQSClient()`:                       true,
		`traits.Wrangler`:                      true,
		`strings.HasPrefix(e, "R2 bucket ")`:   true,
		`fail("it is a Worker with state")`:    true,
		`string sqs_attributes = 1;`:           true,
		`limit = 1024 // as on AWS Lambda`:     false,
		`import "google.golang.org/grpc"`:      false,
		`import "github.com/google/uuid"`:      false,
		`log.Warn(s.call.Worker, incarnation)`: false,
	} {
		if got := vendorsIn(code); len(got) > 0 != want {
			t.Errorf("%s: got %q", code, got)
		}
	}
}

// vendorsIn returns the names and the strings of Go or protobuf code that mention a vendor. It skips comments, which
// may cite a source, and the paths of libraries.
func vendorsIn(code string) (found []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(code)), []byte(code), nil, 0)
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		library := strings.HasPrefix(text, `"google.golang.org/`) || strings.HasPrefix(text, `"github.com/google/`)
		if library || kind == token.INT {
			continue
		}
		words := nameParts.FindAllString(acronymEnd.ReplaceAllString(text, "$1 $2"), -1)
		isVendor := func(word string) bool { return slices.Contains(vendorWords, strings.ToLower(word)) }
		if slices.ContainsFunc(words, isVendor) || productInText.MatchString(text) {
			found = append(found, text)
		}
	}
	return found
}

// A label is for its owner's own use. A node's labels are different, because selectors and zones are made of them.
func TestNoDecisionReadsAVersionsLabel(t *testing.T) {
	t.Parallel()
	lookup := regexp.MustCompile(`(?i)(cfg|config|spec|implied)(\(\))?\.(Labels|GetLabels\(\))\[`)
	for _, s := range sources(t) {
		if found := lookup.FindString(s.text); found != "" && !s.test() && !labelsOfNodes[s.path] && s.path != formatOne {
			t.Errorf("%s has %s; add a field that says what must happen", s.path, found)
		}
	}
}

// labelsOfNodes lists the files in which such a name is a node's configuration.
var labelsOfNodes = map[string]bool{"node/ops/inspect/nodechecks.go": true}
