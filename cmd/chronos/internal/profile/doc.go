// Package profile stores the addresses and credentials of clusters under names, and implements
// chronos profile.
//
// All profiles are in one YAML file in the user's configuration directory. The file holds the paths
// of passwords, tokens and keys, and never their contents. Package remote selects the profile.
package profile
