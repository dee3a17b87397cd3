// Package arn builds and parses Amazon Resource Names. To AWS's clients, every app looks
// like the same account in the same region.
package arn

import (
	"errors"
	"strings"
)

// The account and region in ARNs, queue URLs and events.
const (
	Account = "000000000000"
	Region  = "us-east-1"
)

// New returns the ARN of a service's resource.
func New(service, resource string) string {
	region := Region
	account := Account
	switch service {
	case "s3":
		region = ""
		account = ""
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

// ParseFunction parses NAME, NAME:QUALIFIER, ACCOUNT:NAME,
// ACCOUNT:function:NAME[:QUALIFIER], a full ARN, or APP/NAME. A
// missing or twelve-digit account yields no app, which means the caller's. Any other account
// names an app.
func ParseFunction(text string) (app, name, qualifier string, _ error) {
	bad := func() (string, string, string, error) {
		return "", "", "", errors.New("the function name must be NAME[:QUALIFIER], APP/NAME[:QUALIFIER] or an ARN")
	}
	if app, rest, ok := strings.Cut(text, "/"); ok {
		name, qualifier, _ := strings.Cut(rest, ":")
		if app == "" || name == "" || strings.ContainsAny(rest, "/") {
			return bad()
		}
		return app, name, qualifier, nil
	}
	parts := strings.Split(text, ":")
	account := ""
	switch {
	case parts[0] == "arn":
		if len(parts) < 7 || parts[2] != "lambda" || parts[5] != "function" {
			return bad()
		}
		account = parts[4]
		parts = parts[6:]
	case len(parts) >= 3 && parts[1] == "function":
		account = parts[0]
		parts = parts[2:]
	case len(parts) >= 2 && IsAccount(parts[0]):
		account = parts[0]
		parts = parts[1:]
	}
	if len(parts) > 2 || parts[0] == "" {
		return bad()
	}
	if account != "" && !IsAccount(account) {
		app = account
	}
	if len(parts) == 2 {
		qualifier = parts[1]
	}
	return app, parts[0], qualifier, nil
}
