//! The aggregation layer, for the first ring, which does not compile upstream's example.
//!
//! The extension server here (`tests/clients/kubernetes/go/mirror.go`) answers each request with a description of it.

use keelson_tests::control_plane::{Access, ControlPlane};
use keelson_tests::golden::mask::Mask;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;
use keelson_tests::recording::Recording;

use super::{AVAILABLE, EVERYBODY, Extension, FLUNDER, Said, assert_same, let_it_learn, real_server};

const RECORDED: Recording = Recording("extension");

const COMMANDS: &[&str] = &[
    "api-resources --api-group=wardle.example.com -o wide",
    "api-versions",
    "explain flunders",
    "get --raw /apis/wardle.example.com",
    "get --raw /apis/wardle.example.com/v1alpha1",
    "get --raw /apis/wardle.example.com/v9",
    "get flunder missing",
    "get flunders --as=nobody",
    "create -f role.json",
    "create clusterrolebinding readers --clusterrole=readers --user=ann",
    "get flunder first --as=ann --as-group=a --as-group=b --as-uid=7 -o yaml",
    "get --raw /apis/wardle.example.com/v1alpha1/flunders?watch=1&labelSelector=a%3Db --as=root --as-group=system:masters",
    "delete flunder first --as=ann",
    "create -f flunder.json --validate=false --as=root --as-group=system:masters -o yaml",
    "patch flunder first --type=merge -p {} --as=root --as-group=system:masters -o yaml",
    "delete flunder first --wait=false",
];

fn said(access: &Access) -> Vec<Said> {
    let kubectl = Kubectl::new(&Program::Kubectl.require(), access);
    for (name, object) in [("flunder.json", FLUNDER), ("role.json", EVERYBODY)] {
        std::fs::write(kubectl.folder().join(name), object).unwrap();
    }
    let mut extension = Extension::start(Program::KubeGoClient.require(), &["mirror"], access, "", &kubectl);
    let mask = Mask::new(kubectl.folder(), &access.server);
    let mut all = Vec::new();
    let mut say = |when: &str, command: &str| {
        all.push((format!("{when}: {command}"), mask.lines(&kubectl.run(command))));
    };
    kubectl.becomes(AVAILABLE, "True:Passed:all checks passed");
    kubectl.becomes("get flunder first -o name", "flunder.wardle.example.com/first");
    for command in COMMANDS {
        let_it_learn(&kubectl, command);
        say("there", command);
    }
    extension.stop();
    // A change makes the server look at once.
    kubectl.run("label apiservice v1alpha1.wardle.example.com away=yes");
    kubectl.comes_to_say(AVAILABLE, "False:FailedDiscoveryCheck");
    say("away", "get --raw /apis/wardle.example.com/v1alpha1");
    say("away", "get configmaps");
    say("away", "delete apiservice v1alpha1.wardle.example.com");
    kubectl.becomes("api-resources --api-group=wardle.example.com --no-headers", "");
    say("gone", "get --raw /apis/wardle.example.com/v1alpha1");
    all
}

#[test]
fn an_extension_server_is_served_as_recorded() {
    let keelson = ControlPlane::start();
    assert_same(&RECORDED.read::<Vec<Said>>(), &said(&keelson.access()));
}

#[test]
#[ignore = "stage kubernetes"]
fn the_recording_is_what_a_real_kube_apiserver_does() {
    let (real, _folder) = real_server();
    let upstream = said(&real.access());
    RECORDED.offer(&upstream);
    assert_same(&upstream, &RECORDED.read::<Vec<Said>>());
}
