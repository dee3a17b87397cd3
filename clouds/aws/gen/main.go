// Command gen writes each AWS service's api_gen.go from its model.json: types, validation,
// error codes, the interface to implement and the table of operations. `make generate` runs it.
//
// A model.json is an excerpt of botocore's service model (Copyright Amazon.com, Inc. or its
// affiliates, Apache License 2.0). To add an operation or a service, list it in services and
// extract the models again:
//
//	pip install --target /tmp/models botocore
//	go run ./clouds/aws/gen -botocore /tmp/models/botocore
//
// Then implement the new methods. A new service also needs a line in clouds/aws/aws.go.
package main

import (
	"compress/gzip"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// services lists each package with its model in botocore and its operations.
var services = []struct{ pkg, model, operations string }{
	{"eventbridge", "events/2015-10-07", "PutEvents"},
	{"kinesis", "kinesis/2013-12-02", "PutRecord PutRecords GetShardIterator GetRecords ListShards DescribeStream"},
	{"secretsmanager", "secretsmanager/2017-10-17", "GetSecretValue"},
	{"sns", "sns/2010-03-31", "Publish PublishBatch ListTopics"},
	{"sqs", "sqs/2012-11-05", `SendMessage SendMessageBatch ReceiveMessage DeleteMessage DeleteMessageBatch
		ChangeMessageVisibility ChangeMessageVisibilityBatch CreateQueue DeleteQueue PurgeQueue ListQueues
		GetQueueUrl GetQueueAttributes SetQueueAttributes TagQueue UntagQueue ListQueueTags`},
	{"ssm", "ssm/2014-11-06", "GetParameter GetParameters GetParametersByPath"},
	{"sts", "sts/2011-06-15", "GetCallerIdentity"},
}

// model is the part of botocore's service-2.json that the generator reads.
type model struct {
	Metadata struct {
		EndpointPrefix  string    `json:"endpointPrefix"`
		Protocol        string    `json:"protocol"`
		APIVersion      string    `json:"apiVersion"`
		TargetPrefix    string    `json:"targetPrefix,omitzero"`
		XMLNamespace    string    `json:"xmlNamespace,omitzero"`
		QueryCompatible *struct{} `json:"awsQueryCompatible,omitzero"`
	} `json:"metadata"`
	Operations map[string]operation `json:"operations"`
	Shapes     map[string]shape     `json:"shapes"`
}

type operation struct {
	Input  ref   `json:"input"`
	Output ref   `json:"output,omitzero"`
	Errors []ref `json:"errors,omitzero"`
}

type ref struct {
	Shape        string `json:"shape"`
	LocationName string `json:"locationName,omitzero"`
}

type shape struct {
	Type      string         `json:"type"`
	Members   map[string]ref `json:"members,omitempty"`
	Required  []string       `json:"required,omitzero"`
	Member    ref            `json:"member,omitzero"`
	Key       ref            `json:"key,omitzero"`
	Value     ref            `json:"value,omitzero"`
	Min       float64        `json:"min,omitzero"`
	Max       float64        `json:"max,omitzero"`
	Exception bool           `json:"exception,omitzero"`
	Fault     bool           `json:"fault,omitzero"`
	Error     struct {
		Code   string `json:"code"`
		Status int    `json:"httpStatusCode"`
	} `json:"error,omitzero"`
}

func main() {
	botocore := flag.String("botocore", "", "directory of the botocore package to extract the models from")
	flag.Parse()
	for _, s := range services {
		dir := filepath.Join("clouds", "aws", s.pkg)
		var err error
		if *botocore != "" {
			err = extract(filepath.Join(*botocore, "data", s.model, "service-2.json.gz"), dir, strings.Fields(s.operations))
		}
		if err == nil {
			err = generate(dir)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "generate %s: %v\n", s.pkg, err)
			os.Exit(1)
		}
	}
	if *botocore == "" {
		return
	}
	if err := extractRoutes(filepath.Join(*botocore, "data", "lambda", "2015-03-31", "service-2.json.gz")); err != nil {
		fmt.Fprintf(os.Stderr, "extract Lambda's routes: %v\n", err)
		os.Exit(1)
	}
}

// extractRoutes lists Lambda's operations, so that a node can refuse them by name.
func extractRoutes(from string) error {
	var full struct {
		Operations map[string]struct {
			HTTP struct{ Method, RequestURI string }
		}
	}
	if err := readModel(from, &full); err != nil {
		return err
	}
	var text []byte
	for _, name := range slices.Sorted(maps.Keys(full.Operations)) {
		text = fmt.Appendln(text, name, full.Operations[name].HTTP.Method, full.Operations[name].HTTP.RequestURI)
	}
	return os.WriteFile(filepath.Join("node", "api", "aws", "lambda_routes.txt"), text, 0o644)
}

func readModel(from string, into any) error {
	file, err := os.Open(from)
	if err != nil {
		return err
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		return err
	}
	return json.NewDecoder(text).Decode(into)
}

// extract writes the operations and the shapes that they use to dir's model.json.
func extract(from, dir string, operations []string) error {
	var full model
	if err := readModel(from, &full); err != nil {
		return err
	}
	part := model{full.Metadata, map[string]operation{}, map[string]shape{}}
	for _, name := range operations {
		op, ok := full.Operations[name]
		if !ok {
			return fmt.Errorf("%s has no operation %s", from, name)
		}
		full.collect(part.Shapes, append(op.Errors, op.Input, op.Output)...)
		part.Operations[name] = operation{Input: op.Input, Output: op.Output}
	}
	out, err := json.MarshalIndent(part, "", "\t")
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "model.json"), append(out, '\n'), 0o644)
}

// collect adds the shapes that are reachable from refs.
func (m *model) collect(into map[string]shape, refs ...ref) {
	for _, r := range refs {
		if _, seen := into[r.Shape]; seen || r.Shape == "" {
			continue
		}
		s := m.Shapes[r.Shape]
		if s.Exception {
			s.Members = nil
			s.Required = nil // Covey's errors have only a message
		}
		into[r.Shape] = s
		m.collect(into, s.Member, s.Key, s.Value)
		for _, member := range s.Members {
			m.collect(into, member)
		}
	}
}
