// Package s3 serves buckets through the Amazon S3 API, so that S3 clients work
// unmodified. It supports range and conditional requests, listings, copies, multipart
// uploads, tags, presigned URLs, browser forms and CORS.
//
// A request names its bucket in one of three ways: by the path /BUCKET/KEY, as most
// clients do with a custom endpoint; by the host BUCKET.s3.DOMAIN or BUCKET.localhost;
// or by the path /s3/APP/BUCKET/KEY, which reaches any app and also accepts a bearer
// token. The first two use the app that the access key is scoped to, or "default".
//
// Reading needs the read scope. Writing objects needs invoke, because writes can
// trigger functions. Creating and deleting buckets needs deploy.
//
// Other S3 features (versions, ACLs, server-side encryption, policies, lifecycles
// and locks) are rejected with an error that names them.
package s3
