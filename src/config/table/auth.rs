//! Settings of the API server's authentication and authorization.
//!
//! Source: kube-apiserver 1.37 and its help.

use crate::config::setting::{Group, Kind, Setting};

/// The group "API authentication".
pub(super) const AUTHENTICATION: Group = Group {
    title: "API authentication",
    settings: &[
        Setting::new(
            "authentication-config",
            Kind::Path,
            "",
            "AuthenticationConfiguration file: JWT (OpenID Connect) issuers and anonymous access. Reloaded when it changes.",
        ),
        Setting::new(
            "token-auth-file",
            Kind::Path,
            "",
            "Static token file, with lines of token,name,uid,\"group,group\".",
        ),
        Setting::new(
            "enable-bootstrap-token-auth",
            Kind::Switch,
            "false",
            "Authenticate bootstrap tokens (Secrets of type bootstrap.kubernetes.io/token), with which nodes join.",
        ),
        Setting::new(
            "oidc-issuer-url",
            Kind::Text,
            "",
            "URL of the OpenID Connect issuer; needs --oidc-client-id.",
        ),
        Setting::new(
            "oidc-client-id",
            Kind::Text,
            "",
            "Client ID that tokens of --oidc-issuer-url must name as audience.",
        ),
        Setting::new(
            "oidc-ca-file",
            Kind::Path,
            "",
            "CA bundle that verifies the issuer's certificate; by default the system's root CAs.",
        ),
        Setting::new("oidc-username-claim", Kind::Text, "sub", "Claim to use as the user name."),
        Setting::new(
            "oidc-username-prefix",
            Kind::Text,
            "",
            "Prefix of user names; - for none. By default the issuer URL and #, unless the claim is email.",
        ),
        Setting::new("oidc-groups-claim", Kind::Text, "", "Claim to use as the user's groups."),
        Setting::new("oidc-groups-prefix", Kind::Text, "", "Prefix of group names."),
        Setting::new(
            "oidc-required-claim",
            Kind::List,
            "",
            "Claims that a token must have, as claim=value; may be given several times.",
        ),
        Setting::new(
            "oidc-signing-algs",
            Kind::List,
            "RS256",
            "Accepted signing algorithms: RS256, RS384, RS512, ES256, ES384, ES512, PS256, PS384, PS512.",
        ),
        Setting::new(
            "authentication-token-webhook-config-file",
            Kind::Path,
            "",
            "Kubeconfig of the webhook that authenticates bearer tokens (TokenReview).",
        ),
        Setting::new(
            "authentication-token-webhook-version",
            Kind::Choice(&["v1", "v1beta1"]),
            "v1beta1",
            "API version of the TokenReviews sent to the webhook.",
        ),
        Setting::new(
            "authentication-token-webhook-cache-ttl",
            Kind::Duration,
            "2m0s",
            "How long to cache responses of the token webhook.",
        ),
        Setting::new(
            "requestheader-client-ca-file",
            Kind::Path,
            "",
            "CA bundle that verifies front proxies, which name the user in request headers.",
        ),
        Setting::new(
            "requestheader-allowed-names",
            Kind::List,
            "",
            "Common names allowed for front proxies; if empty, any that --requestheader-client-ca-file verifies.",
        ),
        Setting::new(
            "requestheader-username-headers",
            Kind::List,
            "",
            "Headers with the user, e.g. X-Remote-User.",
        ),
        Setting::new("requestheader-uid-headers", Kind::List, "", "Headers with the uid, e.g. X-Remote-Uid."),
        Setting::new(
            "requestheader-group-headers",
            Kind::List,
            "",
            "Headers with groups, e.g. X-Remote-Group.",
        ),
        Setting::new(
            "requestheader-extra-headers-prefix",
            Kind::List,
            "",
            "Prefixes of headers with extra user attributes, e.g. X-Remote-Extra-.",
        ),
        Setting::new(
            "proxy-client-cert-file",
            Kind::Path,
            "",
            "Client certificate for extension API servers (APIService); by default one is generated and its CA published to \
             them.",
        ),
        Setting::new("proxy-client-key-file", Kind::Path, "", "Key of --proxy-client-cert-file."),
    ],
};

/// The group "Service accounts".
pub(super) const ACCOUNTS: Group = Group {
    title: "Service accounts",
    settings: &[
        Setting::new(
            "service-account-issuer",
            Kind::List,
            "https://kubernetes.default.svc.cluster.local",
            "Issuer of service account tokens. The first is used for new tokens; all are accepted.",
        ),
        Setting::new(
            "service-account-signing-key-file",
            Kind::Path,
            "",
            "Private key that signs service account tokens (PEM); by default the cluster's servers generate and share one.",
        ),
        Setting::new(
            "service-account-key-file",
            Kind::List,
            "",
            "Files with public or private keys that verify service account tokens; may be given several times.",
        ),
        Setting::new(
            "service-account-jwks-uri",
            Kind::Text,
            "",
            "URI of the JSON Web Key Set to advertise instead of this server's.",
        ),
        Setting::new(
            "service-account-max-token-expiration",
            Kind::Duration,
            "0s",
            "Maximum lifetime of a service account token; 0s for no limit.",
        ),
        Setting::new(
            "service-account-extend-token-expiration",
            Kind::Switch,
            "true",
            "Extend the tokens of pods to a year, for clients that do not reload them.",
        ),
        Setting::new(
            "service-account-lookup",
            Kind::Switch,
            "true",
            "Check that the Secret and the service account of a legacy token still exist.",
        ),
        Setting::new(
            "api-audiences",
            Kind::List,
            "",
            "Audiences that the API server accepts in tokens; by default those of --service-account-issuer.",
        ),
    ],
};

/// The group "API authorization".
pub(super) const AUTHORIZATION: Group = Group {
    title: "API authorization",
    settings: &[
        Setting::new(
            "authorization-mode",
            Kind::List,
            "Node,RBAC",
            "Ordered list of authorizers, out of Node, RBAC, ABAC, Webhook, AlwaysAllow, AlwaysDeny.",
        ),
        Setting::new(
            "authorization-config",
            Kind::Path,
            "",
            "AuthorizationConfiguration file; replaces --authorization-mode and the webhook flags. Reloaded when it changes.",
        ),
        Setting::new("authorization-policy-file", Kind::Path, "", "ABAC policy file, one policy per line."),
        Setting::new(
            "authorization-webhook-config-file",
            Kind::Path,
            "",
            "Kubeconfig of the authorization webhook (SubjectAccessReview), for the mode Webhook.",
        ),
        Setting::new(
            "authorization-webhook-version",
            Kind::Choice(&["v1", "v1beta1"]),
            "v1beta1",
            "API version of the SubjectAccessReviews sent to the webhook.",
        ),
        Setting::new(
            "authorization-webhook-cache-authorized-ttl",
            Kind::Duration,
            "5m0s",
            "How long to cache 'authorized' responses of the webhook.",
        ),
        Setting::new(
            "authorization-webhook-cache-unauthorized-ttl",
            Kind::Duration,
            "30s",
            "How long to cache 'unauthorized' responses of the webhook.",
        ),
    ],
};
