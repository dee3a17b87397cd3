package builder

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/npm"
	"github.com/covey-dev/covey/project/tool"
)

// awsModules lists the modules of AWS's SDK for JavaScript v3 that functions commonly use.
// All of them together would exceed the size limit of an archive.
const awsModules = `client-apigatewaymanagementapi client-cloudwatch client-cloudwatch-logs client-dynamodb client-eventbridge client-firehose
client-kinesis client-kms client-lambda client-s3 client-scheduler client-secrets-manager client-ses client-sesv2 client-sfn client-sns client-sqs
client-ssm client-sts credential-providers lib-dynamodb lib-storage s3-presigned-post s3-request-presigner util-dynamodb`

// The runtimes reach into AWS's SDKs for durable functions, so these are the major versions that scripts/install-test-deps installs.
const durableNodeMajor, durablePythonMajor = "2", "3"

// Java stands for AWS's runtime interface client for Java, which replaces Covey's own.
const Java = "java"

// SDKOptions select the content of an archive of AWS's SDKs.
type SDKOptions struct {
	Options
	// Languages holds any of language.Python, language.NodeJS and Java.
	Languages []string
	// Pip and NPM add or pin packages, in the notation of those tools.
	Pip, NPM []string
}

// AWSSDK installs AWS's SDKs and returns the path of a zip that is laid out like a Lambda
// layer. The zip is in the user's cache, which reuses it until the end of the month.
func AWSSDK(ctx context.Context, opts SDKOptions) (string, error) {
	modules := map[string]string{"aws-sdk": "2", "@aws/durable-execution-sdk-js": durableNodeMajor}
	for name := range strings.FieldsSeq(awsModules) {
		modules["@aws-sdk/"+name] = "3"
	}
	for _, spec := range opts.NPM {
		if at := strings.LastIndexByte(spec, '@'); at > 0 {
			modules[spec[:at]] = spec[at+1:]
		} else {
			modules[spec] = "latest"
		}
	}
	listed, _ := json.Marshal(map[string]any{"dependencies": modules}) // it holds only strings
	p := opts.targets("")[0]
	pip := pythonSDKs(p.Versions[language.Python], opts.Pip)
	inputs := fmt.Sprint("aws-sdk", time.Now().Format("2006-01"), p.Versions, opts.Languages, pip, string(listed))
	dir, err := cached([]string{inputs}, func(out string) error {
		defer filetree.Remove(out) // only the zip is needed
		err := os.MkdirAll(filepath.Join(out, "nodejs"), 0o755)
		if slices.Contains(opts.Languages, language.Python) && err == nil {
			project.Sayf(opts.Output, "installing boto3")
			python := &pythonProject{dir: ".", requirements: pip}
			_, err = python.Install(ctx, p, filepath.Join(out, "python"), opts.Output)
		}
		if slices.Contains(opts.Languages, language.NodeJS) && err == nil {
			project.Sayf(opts.Output, "installing AWS's SDKs for JavaScript, v2 and v3")
			dir := filepath.Join(out, "nodejs")
			if err = os.WriteFile(filepath.Join(dir, "package.json"), listed, 0o600); err == nil {
				err = npm.InstallListed(ctx, dir, p, opts.Output)
			}
		}
		for _, jar := range []string{"runtime-interface-client:2.6.0", "core:1.2.3", "serialization:1.1.5"} {
			if slices.Contains(opts.Languages, Java) && err == nil {
				project.Sayf(opts.Output, "installing aws-lambda-java-%s", jar)
				err = tool.Run(ctx, out, opts.Output, "mvn", "-q", "-B", "dependency:copy",
					"-Dartifact=com.amazonaws:aws-lambda-java-"+jar, "-DoutputDirectory="+filepath.Join(out, "java/lib"))
			}
		}
		if err != nil {
			return fmt.Errorf("install AWS's SDKs: %w; --languages leaves one out", err)
		}
		// Type declarations and bundles for browsers are three quarters of the size.
		return compress(out, "/python/bin", "/nodejs/package*.json", ".bin", "*.d.ts", "dist-types", "/nodejs/node_modules/aws-sdk/dist*")
	})
	return dir + ".zip", err
}

// pythonSDKs returns the requirements for a version of Python, which is empty if it is unknown. The SDK for
// durable functions needs Python 3.11, and a newer boto3 than one that is worth pinning.
func pythonSDKs(version string, extra []string) []string {
	var minor int
	_, _ = fmt.Sscanf(version, "3.%d", &minor) // it stays 0 for any other text
	pinned := slices.ContainsFunc(extra, func(requirement string) bool { return strings.HasPrefix(requirement, "boto") })
	chosen := slices.ContainsFunc(extra, func(requirement string) bool {
		return strings.HasPrefix(strings.ReplaceAll(requirement, "_", "-"), "aws-durable-execution-sdk-python")
	})
	if minor < 11 || pinned || chosen {
		return append([]string{"boto3"}, extra...)
	}
	return append([]string{"boto3", "aws-durable-execution-sdk-python==" + durablePythonMajor + ".*"}, extra...)
}

// SDKPackages validates a zip of SDKs, and lists AWS's packages in it as "NAME VERSION".
func SDKPackages(file string) (packages []string, err error) {
	t := &target{path: file, close: func() {}}
	err = t.openZip(file)
	defer t.close()
	if err != nil {
		return nil, &project.InputError{Err: err}
	}
	for _, f := range t.files.(*zip.Reader).File {
		dir := path.Dir(f.Name)
		if at := strings.LastIndexByte(f.Name, '-'); dir == "java/lib" && at > 0 && path.Ext(f.Name) == ".jar" {
			packages = append(packages, path.Base(f.Name[:at])+" "+strings.TrimSuffix(f.Name[at+1:], ".jar"))
		}
		if name, ok := strings.CutSuffix(strings.TrimPrefix(f.Name, "python/boto"), ".dist-info/METADATA"); ok && strings.HasPrefix(dir, "python/boto") {
			packages = append(packages, "boto"+strings.Replace(name, "-", " ", 1))
		}
		name, installed := strings.CutPrefix(dir, "nodejs/node_modules/")
		v3 := path.Dir(name) == "@aws-sdk" && (strings.Contains(name, "/client-") || strings.Contains(name, "/lib-"))
		isSDK := installed && (v3 || name == "aws-sdk")
		if isSDK && path.Base(f.Name) == "package.json" {
			var module struct{ Version string }
			text, err := fs.ReadFile(t.files, f.Name)
			if err == nil {
				err = json.Unmarshal(text, &module)
			}
			if err != nil {
				return nil, project.Inputf("read %s in %s: %w", f.Name, file, err)
			}
			packages = append(packages, name+" "+module.Version)
		}
	}
	if len(packages) == 0 {
		return nil, &project.InputError{Err: errors.New(file + " has no SDK in python or nodejs/node_modules; make one with --save")}
	}
	return packages, nil
}
