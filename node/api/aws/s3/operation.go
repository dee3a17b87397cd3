package s3

import (
	"cmp"
	"encoding/xml"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/auth"
)

// operation is an S3 API operation.
type operation struct {
	name string
	// scope is what a token or access key needs, and need what a function does. Functions
	// cannot use an operation whose need is empty.
	scope auth.Action
	need  permission.Action
	run   func(*call) error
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

// locate determines the request's app, bucket and key. app is the caller's own, if any.
func (c *call) locate(app state.AppName) {
	c.at.App = string(cmp.Or(app, state.DefaultApp))
	path := strings.TrimPrefix(c.r.URL.Path, "/")
	if name := HostBucket(c.r.Host, c.cfg.PublicHost); name != "" && !auth.CarriesToken(c.r.Header.Get("Authorization")) {
		c.at.Name = name
		c.key = path
		return
	}
	if rest, ok := strings.CutPrefix(c.r.URL.Path, Prefix); ok { // "s3" is too short for a bucket name
		c.at.App, path, _ = strings.Cut(rest, "/")
	}
	c.at.Name, c.key, _ = strings.Cut(path, "/")
}

// HostBucket extracts the bucket from a host of the form BUCKET.PUBLIC, BUCKET.s3.DOMAIN or
// BUCKET.localhost. It returns "" for other hosts.
func HostBucket(host, public string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if host == public {
		return ""
	}
	for _, parent := range []string{public, "localhost"} {
		if name, ok := strings.CutSuffix(host, "."+parent); ok && parent != "" && name != "s3" {
			return strings.TrimSuffix(name, ".s3")
		}
	}
	return host[:max(strings.LastIndex(host, ".s3."), 0)]
}

// has reports whether the query has a parameter, with or without a value.
func (c *call) has(name string) bool { return c.query[name] != nil }

func (c *call) param(name string) string { return url.Values(c.query).Get(name) }

// authorize checks the caller's scope or permissions.
func (c *call) authorize(op operation) error {
	key := c.key
	need := op.need
	switch {
	case c.at.Name == "" && c.principal.IsFunction():
		return nil // ListBuckets filters its result
	case need == permission.Scan:
		key = c.param("prefix")
	case need == permission.Describe && key != "": // the response tells whether the object exists
		need = permission.Get
	}
	return c.may(op.scope, need, c.at.Name, key)
}

func (c *call) may(scope auth.Action, need permission.Action, bucket, key string) error {
	q := permission.Request{Kind: "bucket", App: c.at.App, Name: bucket, Key: key, Action: need}
	if scope == auth.Invoke {
		return c.principal.MayWriteObject(q, c.cfg.Buckets.IsStateBucket(c.at.App, bucket))
	}
	return c.principal.May(scope, q)
}

// operations maps routes to the supported operations. A route is a method, a target and
// the subresource, if any.
var operations = map[string]operation{
	"GET service": {"ListBuckets", auth.Read, permission.Describe, (*call).listBuckets},

	"PUT bucket":           {"CreateBucket", auth.Deploy, "", (*call).createBucket},
	"DELETE bucket":        {"DeleteBucket", auth.Deploy, "", (*call).deleteBucket},
	"HEAD bucket":          {"HeadBucket", auth.Read, permission.Describe, (*call).headBucket},
	"GET bucket":           {"ListObjects", auth.Read, permission.Scan, (*call).listObjects},
	"GET bucket?list-type": {"ListObjectsV2", auth.Read, permission.Scan, (*call).listObjects},
	"GET bucket?versions":  {"ListObjectVersions", auth.Read, permission.Scan, (*call).listVersions},
	"GET bucket?uploads":   {"ListMultipartUploads", auth.Read, permission.Scan, (*call).listUploads},
	"POST bucket?delete":   {"DeleteObjects", auth.Invoke, permission.Describe, (*call).deleteObjects}, // it checks each key
	"GET bucket?cors":      {"GetBucketCors", auth.Read, permission.Describe, (*call).getCORS},
	"PUT bucket?cors":      {"PutBucketCors", auth.Deploy, "", (*call).putCORS},
	"DELETE bucket?cors":   {"DeleteBucketCors", auth.Deploy, "", (*call).deleteCORS},

	"GET object":             {"GetObject", auth.Read, permission.Get, (*call).getObject},
	"HEAD object":            {"HeadObject", auth.Read, permission.Get, (*call).getObject},
	"GET object?attributes":  {"GetObjectAttributes", auth.Read, permission.Get, (*call).getAttributes},
	"PUT object":             {"PutObject", auth.Invoke, permission.Put, (*call).putObject},
	"POST form":              {"PostObject", auth.Invoke, permission.Put, (*call).postObject},
	"PUT copy":               {"CopyObject", auth.Invoke, permission.Put, (*call).copyObject},
	"DELETE object":          {"DeleteObject", auth.Invoke, permission.Delete, (*call).deleteObject},
	"GET object?tagging":     {"GetObjectTagging", auth.Read, permission.Get, (*call).getTags},
	"PUT object?tagging":     {"PutObjectTagging", auth.Invoke, permission.Put, (*call).putTags},
	"DELETE object?tagging":  {"DeleteObjectTagging", auth.Invoke, permission.Put, (*call).deleteTags},
	"POST object?uploads":    {"CreateMultipartUpload", auth.Invoke, permission.Put, (*call).createUpload},
	"PUT object?uploadId":    {"UploadPart", auth.Invoke, permission.Put, (*call).uploadPart},
	"PUT copy?uploadId":      {"UploadPartCopy", auth.Invoke, permission.Put, (*call).copyPart},
	"GET object?uploadId":    {"ListParts", auth.Read, permission.Put, (*call).listParts},
	"POST object?uploadId":   {"CompleteMultipartUpload", auth.Invoke, permission.Put, (*call).completeUpload},
	"DELETE object?uploadId": {"AbortMultipartUpload", auth.Invoke, permission.Put, (*call).abortUpload},

	// Clients ask about these features on their own, and get S3's answer for "not in use".
	"GET bucket?acl":               constant("GetBucketAcl", "AccessControlPolicy", ownerOnly),
	"GET object?acl":               constant("GetObjectAcl", "AccessControlPolicy", ownerOnly),
	"GET bucket?accelerate":        constant("GetBucketAccelerateConfiguration", "AccelerateConfiguration", ""),
	"GET bucket?location":          constant("GetBucketLocation", "LocationConstraint", ""),
	"GET bucket?logging":           constant("GetBucketLogging", "BucketLoggingStatus", ""),
	"GET bucket?ownershipControls": constant("GetBucketOwnershipControls", "OwnershipControls", "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>"),
	"GET bucket?requestPayment":    constant("GetBucketRequestPayment", "RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"),
	"GET bucket?versioning":        constant("GetBucketVersioning", "VersioningConfiguration", ""),
	"GET bucket?encryption":        absent("GetBucketEncryption", "ServerSideEncryptionConfigurationNotFoundError"),
	"GET bucket?lifecycle":         absent("GetBucketLifecycleConfiguration", "NoSuchLifecycleConfiguration"),
	"GET bucket?object-lock":       absent("GetObjectLockConfiguration", "ObjectLockConfigurationNotFoundError"),
	"GET bucket?policy":            absent("GetBucketPolicy", "NoSuchBucketPolicy"),
	"GET bucket?publicAccessBlock": absent("GetPublicAccessBlock", "NoSuchPublicAccessBlockConfiguration"),
	"GET bucket?replication":       absent("GetBucketReplication", "ReplicationConfigurationNotFoundError"),
	"GET bucket?tagging":           absent("GetBucketTagging", "NoSuchTagSet"),
	"GET bucket?website":           absent("GetBucketWebsite", "NoSuchWebsiteConfiguration"),
	"GET object?legal-hold":        absent("GetObjectLegalHold", "NoSuchObjectLockConfiguration"),
	"GET object?retention":         absent("GetObjectRetention", "NoSuchObjectLockConfiguration"),
}

// subresources maps the parameters that select an operation to the name of the unsupported
// ones. $V stands for the verb, and $T for Bucket or Object.
var subresources = map[string]string{
	"cors": "", "delete": "", "list-type": "", "location": "", "uploadId": "", "uploads": "", "versions": "",

	"abac": "$V$TAbac", "accelerate": "$V$TAccelerateConfiguration", "acl": "$V$TAcl", "analytics": "$V$TAnalyticsConfiguration",
	"attributes": "$V$TAttributes", "encryption": "$V$TEncryption", "intelligent-tiering": "$V$TIntelligentTieringConfiguration",
	"inventory": "$V$TInventoryConfiguration", "legal-hold": "$V$TLegalHold", "lifecycle": "$V$TLifecycleConfiguration",
	"logging": "$V$TLogging", "metadataConfiguration": "$V$TMetadataConfiguration", "metadataTable": "$V$TMetadataTableConfiguration",
	"metadataInventoryTable": "Update$TMetadataInventoryTableConfiguration", "metadataJournalTable": "Update$TMetadataJournalTableConfiguration",
	"metrics": "$V$TMetricsConfiguration", "notification": "$V$TNotificationConfiguration", "object-lock": "$VObjectLockConfiguration",
	"ownershipControls": "$V$TOwnershipControls", "policy": "$V$TPolicy", "policyStatus": "$V$TPolicyStatus",
	"publicAccessBlock": "$VPublicAccessBlock", "renameObject": "RenameObject", "replication": "$V$TReplication",
	"requestPayment": "$V$TRequestPayment", "restore": "RestoreObject", "retention": "$V$TRetention", "select": "SelectObjectContent",
	"session": "CreateSession", "tagging": "$V$TTagging", "torrent": "$V$TTorrent", "versioning": "$V$TVersioning", "website": "$V$TWebsite",
}

// operation routes a request.
func (c *call) operation() (operation, error) {
	if id := c.param("versionId"); id != "" && id != "null" {
		return operation{}, notImplemented("object versions")
	}
	subresource := c.subresource()
	op, ok := operations[strings.TrimSuffix(c.r.Method+" "+c.target()+"?"+subresource, "?")]
	switch {
	case ok:
		return op, nil
	case c.at.Name == "WriteGetObjectResponse":
		return op, notImplemented(c.at.Name)
	case subresource == "":
		return op, errMethod
	}
	return op, notImplemented(c.nameOf(subresource))
}

func (c *call) target() string {
	switch {
	case c.form != nil:
		return "form"
	case c.at.Name == "":
		return "service"
	case c.key == "":
		return "bucket"
	case c.r.Method == http.MethodPut && c.r.Header.Get("X-Amz-Copy-Source") != "":
		return "copy"
	}
	return "object"
}

// subresource returns the parameters that select the operation. It includes unknown ones that
// could, so that a future operation is not mistaken for one that writes or deletes.
func (c *call) subresource() string {
	const mayBeEmpty = " prefix delimiter marker start-after continuation-token encoding-type key-marker upload-id-marker version-id-marker versionId "
	writes := c.r.Method == http.MethodPut || c.r.Method == http.MethodDelete
	var found []string
	for name := range c.query {
		_, known := subresources[name]
		switch {
		case strings.HasPrefix(strings.ToLower(name), "x-"), strings.HasPrefix(name, "response-"):
		case name == "AWSAccessKeyId", name == "Expires", name == "Signature":
		case known, c.param(name) == "" && !strings.Contains(mayBeEmpty, " "+name+" "),
			writes && (c.key == "" && name != "id" || name == "partNumber" && !c.has("uploadId")):
			found = append(found, name)
		}
	}
	slices.Sort(found)
	return strings.Join(found, "&")
}

// nameOf returns S3's name for an unsupported operation.
func (c *call) nameOf(subresource string) string {
	name := subresources[subresource]
	verb := map[string]string{"GET": "Get", "PUT": "Put", "POST": "Create", "DELETE": "Delete"}[c.r.Method]
	target := "Bucket"
	if c.key != "" {
		target = "Object"
	}
	switch {
	case name == "":
		return c.r.Method + " ?" + subresource
	case verb == "Get" && !c.has("id") && slices.Contains([]string{"analytics", "intelligent-tiering", "inventory", "metrics"}, subresource):
		verb = "List"
		name = name + "s"
	case verb == "Delete" && subresource == "lifecycle":
		return "DeleteBucketLifecycle"
	case target == "Object" && subresource == "encryption":
		verb = "Update"
	}
	return strings.NewReplacer("$V", verb, "$T", target).Replace(name)
}

// ownerOnly is the ACL of everything.
const ownerOnly = `<Owner><ID>` + arn.Account + `</ID></Owner><AccessControlList><Grant>` +
	`<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"><ID>` + arn.Account + `</ID></Grantee>` +
	`<Permission>FULL_CONTROL</Permission></Grant></AccessControlList>`

// constant returns an operation that always responds with the same XML element.
func constant(name, element, content string) operation {
	return operation{name, auth.Read, permission.Describe, func(c *call) error {
		if c.key != "" {
			if _, err := c.cfg.Objects.Get(c.ctx(), c.at, c.key); err != nil {
				return err
			}
		}
		return c.reply(http.StatusOK, struct {
			XMLName xml.Name
			Content string `xml:",innerxml"`
		}{xml.Name{Space: "http://s3.amazonaws.com/doc/2006-03-01/", Local: element}, content})
	}}
}

// absent returns an operation that reports a missing configuration.
func absent(name, code string) operation {
	return operation{name, auth.Read, permission.Describe, func(*call) error {
		return refuse(http.StatusNotFound, code, name+" found no configuration. Covey does not support this feature.")
	}}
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
		case strings.HasSuffix(name, "-Expected-Bucket-Owner") && values[0] != arn.Account:
			return refuse(http.StatusForbidden, "AccessDenied", "The bucket belongs to account "+arn.Account+".")
		case name == "X-Amz-Server-Side-Encryption" && values[0] == "AES256":
			// Tools send S3's default out of habit. The response does not confirm it.
		case strings.HasPrefix(name, "X-Amz-Server-Side-Encryption"), strings.HasPrefix(name, "X-Amz-Object-Lock-"),
			name == "X-Amz-Bucket-Object-Lock-Enabled" && strings.EqualFold(values[0], "true"),
			name == "X-Amz-Website-Redirect-Location", name == "X-Amz-Write-Offset-Bytes":
			return notImplemented(strings.ToLower(name))
		}
	}
	return nil
}
