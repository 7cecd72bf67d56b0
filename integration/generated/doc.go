// Package generated tests the Java and Go clients that OpenAPI Generator makes of openapi.yaml.
// The programs in testdata use them against a real server. The tests need a JDK and Maven.
package generated
