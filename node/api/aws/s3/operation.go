package s3

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/auth"
)

// operation is an S3 API operation.
type operation struct {
	name   string
	action auth.Action
	run    func(*call) error
}

// copyBuffer is the size of the buffer through which an object is streamed.
const copyBuffer = 64 << 10

// memory returns the bytes to reserve before the operation runs.
func (op operation) memory() int64 {
	if strings.HasPrefix(op.name, "List") {
		return 2 << 20 // a page with long keys
	}
	return copyBuffer
}

// Prefix begins the paths that name an app: /s3/APP/BUCKET/KEY.
const Prefix = "/s3/"

func appName(app string) state.AppName { return state.AppName(app) }

// locate determines the request's app, bucket and key.
func (c *call) locate() error {
	query, err := url.ParseQuery(c.r.URL.RawQuery)
	if err != nil {
		return invalidArgument("the query string is malformed")
	}
	c.query = query
	c.at.App = string(c.principal.App)
	if c.at.App == "" {
		c.at.App = string(state.DefaultApp)
	}
	path := strings.TrimPrefix(c.r.URL.Path, "/")
	if rest, ok := strings.CutPrefix(c.r.URL.Path, Prefix); ok { // "s3" is too short for a bucket name
		c.at.App, path, _ = strings.Cut(rest, "/")
	} else if name := hostBucket(c.r.Host); name != "" {
		c.at.Name, c.key = name, path
		return nil
	}
	c.at.Name, c.key, _ = strings.Cut(path, "/")
	return nil
}

// hostBucket extracts the bucket from a host of the form BUCKET.s3.DOMAIN or
// BUCKET.localhost.
func hostBucket(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if name, ok := strings.CutSuffix(host, ".localhost"); ok && name != "s3" {
		return strings.TrimSuffix(name, ".s3")
	}
	if i := strings.LastIndex(host, ".s3."); i > 0 {
		return host[:i]
	}
	return ""
}

// has reports whether the query has a parameter, with or without a value.
func (c *call) has(name string) bool { return c.query[name] != nil }

func (c *call) param(name string) string { return url.Values(c.query).Get(name) }

// operation routes a request by its method, its subresources and whether it names an
// object.
func (c *call) operation() (operation, error) {
	for name := range c.query {
		if slices.Contains(unsupportedParameters(), name) {
			return operation{}, notImplemented("?" + name)
		}
	}
	if err := c.refuseSubresource(); err != nil {
		return operation{}, err
	}
	switch {
	case c.at.Name == "":
		if c.r.Method == http.MethodGet {
			return operation{"ListBuckets", auth.Read, (*call).listBuckets}, nil
		}
	case c.key == "":
		return c.bucketOperation()
	default:
		return c.objectOperation()
	}
	return operation{}, errMethod
}

// refuseSubresource rejects a PUT or DELETE with an unknown parameter. It addresses a
// setting, and must not create or delete the bucket or object itself.
func (c *call) refuseSubresource() error {
	if c.r.Method != http.MethodPut && c.r.Method != http.MethodDelete {
		return nil
	}
	for name := range c.query {
		switch {
		case strings.HasPrefix(strings.ToLower(name), "x-"): // signatures and client annotations
		case c.key != "" && c.has("uploadId") && (name == "uploadId" || name == "partNumber"):
		case c.key != "" && c.param(name) != "" && name != "partNumber": // presigned URLs can carry headers
		default:
			return notImplemented("?" + name)
		}
	}
	return nil
}

func (c *call) bucketOperation() (operation, error) {
	switch c.r.Method {
	case http.MethodPut:
		return operation{"CreateBucket", auth.Deploy, (*call).createBucket}, nil
	case http.MethodDelete:
		return operation{"DeleteBucket", auth.Deploy, (*call).deleteBucket}, nil
	case http.MethodHead:
		return operation{"HeadBucket", auth.Read, (*call).headBucket}, nil
	case http.MethodPost:
		if c.has("delete") {
			return operation{"DeleteObjects", auth.Invoke, (*call).deleteObjects}, nil
		}
	case http.MethodGet:
		switch {
		case c.has("location"):
			return operation{"GetBucketLocation", auth.Read, (*call).location}, nil
		case c.has("versioning"):
			return operation{"GetBucketVersioning", auth.Read, (*call).versioning}, nil
		case c.has("uploads"):
			return operation{"ListMultipartUploads", auth.Read, (*call).listUploads}, nil
		case c.param("list-type") == "2":
			return operation{"ListObjectsV2", auth.Read, (*call).listObjects}, nil
		}
		return operation{"ListObjects", auth.Read, (*call).listObjects}, nil
	}
	return operation{}, errMethod
}

func (c *call) objectOperation() (operation, error) {
	upload, copied := c.has("uploadId"), c.r.Header.Get("X-Amz-Copy-Source") != ""
	switch c.r.Method {
	case http.MethodPut:
		switch {
		case upload && copied:
			return operation{"UploadPartCopy", auth.Invoke, (*call).copyPart}, nil
		case upload:
			return operation{"UploadPart", auth.Invoke, (*call).uploadPart}, nil
		case copied:
			return operation{"CopyObject", auth.Invoke, (*call).copyObject}, nil
		}
		return operation{"PutObject", auth.Invoke, (*call).putObject}, nil
	case http.MethodGet:
		if upload {
			return operation{"ListParts", auth.Read, (*call).listParts}, nil
		}
		return operation{"GetObject", auth.Read, (*call).getObject}, nil
	case http.MethodHead:
		return operation{"HeadObject", auth.Read, (*call).getObject}, nil
	case http.MethodDelete:
		if upload {
			return operation{"AbortMultipartUpload", auth.Invoke, (*call).abortUpload}, nil
		}
		return operation{"DeleteObject", auth.Invoke, (*call).deleteObject}, nil
	case http.MethodPost:
		switch {
		case c.has("uploads"):
			return operation{"CreateMultipartUpload", auth.Invoke, (*call).createUpload}, nil
		case upload:
			return operation{"CompleteMultipartUpload", auth.Invoke, (*call).completeUpload}, nil
		}
	}
	return operation{}, errMethod
}

// unsupportedParameters lists subresources that cannot be ignored, because they change
// the meaning of a request.
func unsupportedParameters() []string {
	return []string{
		"accelerate", "acl", "analytics", "attributes", "cors", "encryption", "intelligent-tiering", "inventory", "legal-hold",
		"lifecycle", "logging", "metrics", "notification", "object-lock", "ownershipControls", "policy", "policyStatus",
		"publicAccessBlock", "replication", "requestPayment", "restore", "retention", "select", "session", "tagging", "torrent",
		"versionId", "versions", "website",
	}
}

// refuseUnsupported rejects headers that request unsupported features.
func refuseUnsupported(h http.Header) error {
	for name, values := range h {
		switch {
		case !strings.HasPrefix(name, "X-Amz-"):
		case name == "X-Amz-Acl":
			if values[0] != "private" && values[0] != "bucket-owner-full-control" {
				return errACL
			}
		case strings.HasPrefix(name, "X-Amz-Grant-"):
			return errACL
		case strings.HasPrefix(name, "X-Amz-Server-Side-Encryption"), strings.HasPrefix(name, "X-Amz-Object-Lock-"),
			name == "X-Amz-Tagging", name == "X-Amz-Website-Redirect-Location", name == "X-Amz-Write-Offset-Bytes":
			return notImplemented(strings.ToLower(name))
		}
	}
	return nil
}
