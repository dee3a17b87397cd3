// Package s3 serves buckets by the API of Amazon S3, so that its clients work with a
// cluster as they are: objects with ranges and conditions, listings, copies, multipart
// uploads and presigned URLs.
//
// A request names its bucket in one of three ways: /BUCKET/KEY, as most clients do when
// they are given an endpoint; by a host BUCKET.s3.DOMAIN or BUCKET.localhost; or as
// /s3/APP/BUCKET/KEY, which reaches any app and takes a bearer token too. Without an app
// it is the one that the access key is confined to, else "default".
//
// Reading needs the scope read, writing objects invoke, because functions run by it, and
// making or deleting buckets deploy.
//
// What S3 has beyond that (versions, ACLs, encryption by its keys, tags, policies,
// lifecycles, locks) is refused by name, never passed over.
package s3
