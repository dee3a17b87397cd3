// Package arn builds and parses Amazon Resource Names. To AWS's clients, every app looks
// like the same account in the same region.
package arn

import "strings"

// The account and region in ARNs, queue URLs and events.
const (
	Account = "000000000000"
	Region  = "us-east-1"
)

// New returns the ARN of a service's resource.
func New(service, resource string) string {
	region, account := Region, Account
	switch service {
	case "s3":
		region, account = "", ""
	case "iam", "sts":
		region = ""
	}
	return "arn:aws:" + service + ":" + region + ":" + account + ":" + resource
}

// Parse splits an ARN of the given service. It accepts any partition and region.
func Parse(text, service string) (account, resource string, ok bool) {
	parts := strings.SplitN(text, ":", 6)
	if len(parts) < 6 || parts[0] != "arn" || parts[2] != service {
		return "", "", false
	}
	return parts[4], parts[5], true
}

// IsAccount reports whether s is an AWS account number.
func IsAccount(s string) bool { return len(s) == len(Account) && strings.Trim(s, "0123456789") == "" }
