// Package sigv4 verifies AWS Signature Version 4, in the Authorization header or in a
// presigned URL. Key lookup and authorization are left to the caller.
//
// A signature covers the method, the path, the query, the listed headers and the body's
// SHA-256. [Parse] reads it and performs every check that needs no secret. The caller
// then looks up the [Key] for the access key and day and calls [Claim.VerifyHead] and
// [Claim.VerifyBody]. All X-Amz-… headers must be signed. As with AWS, signing others,
// such as Content-Type, is optional.
//
// # Limitations
//
// A captured request can be replayed until it expires: five minutes after signing, or
// at the expiry of a presigned URL. The package keeps no record of earlier requests, so
// use TLS. SigV4A is rejected. A session token is signed like any header, and proves nothing.
// Unsigned and chunk-signed bodies are accepted only for S3, through [Claim.Body].
package sigv4
