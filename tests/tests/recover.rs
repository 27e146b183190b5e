//! The quorum is lost for good: one member's folder becomes a cluster of one, with everything it had, and the old members stay
//! strangers to it.

use std::path::Path;
use std::process::Output;

use keelson_proto::etcdserverpb as pb;
use keelson_tests::certificates::{Authority, Subject, write};
use keelson_tests::client::Client;
use keelson_tests::clock::until;
use keelson_tests::cluster::{Cluster, Kind, Options, READY_WAIT};
use keelson_tests::peers::Program;
use keelson_tests::tools::{COMMAND_WAIT, Shell, copy_folder, run};

fn recover(folder: &Path, more: &[&str]) -> (Option<i32>, String) {
    let program = Program::Keelson.require();
    let folder = format!("--data-dir={}", folder.display());
    let arguments = [&["recover", &folder], more].concat();
    let Output { status, stdout, stderr } = run(&program, &arguments, "", COMMAND_WAIT);
    (status.code(), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
}

async fn put(client: &Client, key: &str, value: &str) {
    let request =
        pb::PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() };
    client.kv().put(request).await.unwrap();
}

async fn get(client: &Client, key: &str) -> Option<String> {
    let request = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
    let found = client.kv().range(request).await.unwrap().into_inner().kvs.into_iter().next();
    found.map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
}

async fn hash(client: &Client) -> (u32, i64) {
    let hash = client.maintenance().hash_kv(pb::HashKvRequest { revision: 0 }).await.unwrap().into_inner();
    (hash.hash, hash.hash_revision)
}

/// Asked again where it fails: a change of the members may change the leader, too.
async fn members(client: &Client) -> Vec<pb::Member> {
    let list = || async { client.cluster().member_list(pb::MemberListRequest { linearizable: true }).await };
    until(READY_WAIT, list).await.unwrap().into_inner().members
}

async fn member_names(client: &Client) -> Vec<String> {
    members(client).await.into_iter().map(|member| member.name).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_comes_back_alone_with_all_it_had() {
    let options = Options::new(Kind::Keelson, 3).quick().flag("--log-level=error");
    let mut cluster = Cluster::start(options).await.expect("three members start");
    let url = cluster.member(0).client_url();
    let client = Client::lazy(&url);
    for number in 0..50 {
        put(&client, &format!("k{}", number % 9), &number.to_string()).await;
    }
    // Everything is applied where it was acknowledged.
    let before = hash(&client).await;
    let old = client.status().await.unwrap().header.unwrap();
    let folder = cluster.member(0).data().to_owned();

    let (code, text) = recover(&folder, &["--yes"]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("stop the member"), "{text}");
    (0..3).for_each(|index| cluster.member_mut(index).kill());

    let identity = std::fs::read(folder.join("identity.json")).unwrap();
    let (code, text) = recover(&folder, &[]);
    assert_eq!(code, Some(0), "{text}");
    for part in ["m1 voter", "m2 voter", "m3 voter", "lost: ", "nothing was changed", "(this one)"] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
    assert_eq!(std::fs::read(folder.join("identity.json")).unwrap(), identity);

    // The power fails between the two renames: the store refuses, the command begins again.
    let cut = cluster.folder().join("cut");
    copy_folder(&folder, &cut);
    std::fs::rename(cut.join("wal"), cut.join(format!("wal.of-{:x}", old.cluster_id))).unwrap();
    let (code, text) = recover(&cut, &["--yes"]);
    assert_eq!(code, Some(0), "{text}");
    assert!(cut.join("wal").is_dir() && text.contains("done: "), "{text}");
    assert_eq!(std::fs::read_dir(&cut).unwrap().count(), 3, "identity, log and data");

    let (code, text) = recover(&folder, &["--yes"]);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("done: ") && text.contains("is alone"), "{text}");
    let (_, again) = recover(&folder, &["--yes"]);
    assert!(again.contains("nothing to recover"), "{again}");

    cluster.member_mut(0).start().unwrap();
    cluster.wait_member_ready(0, READY_WAIT).await.expect("it leads itself");
    let client = Client::lazy(&url);
    assert_eq!(hash(&client).await, before, "broken promise: the data are not those of before");
    let new = client.status().await.unwrap().header.unwrap();
    assert_ne!(new.cluster_id, old.cluster_id);
    assert_eq!(new.member_id, old.member_id);
    assert_eq!(member_names(&client).await, ["m1"]);

    // The others come back where they were: a quorum of the old cluster, and no business of the new one.
    for index in 1..3 {
        cluster.member_mut(index).start().unwrap();
    }
    for index in 1..3 {
        cluster.wait_member_ready(index, READY_WAIT).await.expect("two of three serve");
    }
    put(&Client::lazy(&cluster.member(1).client_url()), "zombie", "walks").await;
    put(&client, "alone", "lives").await;
    assert_eq!(get(&client, "zombie").await, None);
    assert_eq!(get(&Client::lazy(&cluster.member(2).client_url()), "alone").await, None);
    assert_eq!(member_names(&client).await, ["m1"]);
    (1..3).for_each(|index| cluster.member_mut(index).kill());

    // It grows again.
    let joining = cluster.prepare_joining().unwrap();
    let request =
        pb::MemberAddRequest { peer_ur_ls: vec![cluster.member(joining).peer_url()], ..Default::default() };
    client.cluster().member_add(request).await.unwrap();
    cluster.member_mut(joining).start().unwrap();
    cluster.wait_member_ready(joining, READY_WAIT).await.expect("a new member joins");
    assert_eq!(get(&Client::lazy(&cluster.member(joining).client_url()), "alone").await.unwrap(), "lives");

    // etcd's flag does the same at a start, once.
    cluster.member_mut(2).add_flag("--force-new-cluster");
    for _ in 0..2 {
        cluster.member_mut(2).start().unwrap();
        cluster.wait_member_ready(2, READY_WAIT).await.expect("it leads itself");
        let third = Client::lazy(&cluster.member(2).client_url());
        assert_eq!(member_names(&third).await, ["m3"]);
        assert_eq!(get(&third, "zombie").await.unwrap(), "walks");
        cluster.member_mut(2).kill();
    }

    // Left in the flags, it drops no later member, until its mark is removed.
    let learner = pb::MemberAddRequest { peer_ur_ls: vec![cluster.member(1).peer_url()], is_learner: true };
    for (start, members) in [2, 2, 1].into_iter().enumerate() {
        if start == 2 {
            std::fs::remove_file(cluster.member(2).data().join("forced-new-cluster")).unwrap();
        }
        cluster.member_mut(2).start().unwrap();
        cluster.wait_member_ready(2, READY_WAIT).await.expect("it leads itself");
        let third = Client::lazy(&cluster.member(2).client_url());
        if start == 0 {
            third.cluster().member_add(learner.clone()).await.unwrap();
        }
        assert_eq!(member_names(&third).await.len(), members, "start {start}");
        cluster.member_mut(2).kill();
    }
    let (code, text) = recover(&cluster.folder().join("nothing"), &[]);
    assert!(code == Some(1) && text.contains("no identity.json"), "{text}");
}

fn replace(arguments: &[&str], url: &str) -> (Option<i32>, String) {
    let program = Program::Keelson.require();
    let endpoints = format!("--endpoints={url}");
    let arguments = [&["member", "replace"], arguments, &[&endpoints]].concat();
    let Output { status, stdout, stderr } = run(&program, &arguments, "", COMMAND_WAIT);
    (status.code(), String::from_utf8_lossy(&[stdout, stderr].concat()).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_dead_member_is_replaced_by_one_command_and_a_quorum_is_never_risked() {
    let options = Options::new(Kind::Keelson, 3).quick().flag("--log-level=error");
    let mut cluster = Cluster::start(options).await.expect("three members start");
    let url = cluster.member(0).client_url();
    let client = Client::lazy(&url);
    put(&client, "k", "v").await;
    let id = Client::lazy(&cluster.member(2).client_url()).status().await.unwrap().header.unwrap().member_id;
    let id = format!("{id:x}");
    cluster.member_mut(2).kill();
    let joining = cluster.prepare_joining().unwrap();
    let peer = cluster.member(joining).peer_url();
    let (name, peers) = (format!("--name={}", cluster.member(joining).name()), format!("--peer-urls={peer}"));

    // What cannot be, and what is not safe.
    let (code, text) = replace(&["77", &name, &peers], &url);
    assert!(code == Some(1) && text.contains("has no member 77"), "{text}");
    let (code, text) = replace(&[&id, &name, &format!("--peer-urls={}", cluster.member(2).peer_url())], &url);
    assert!(code == Some(1) && text.contains("another port or host"), "{text}");
    cluster.member_mut(1).kill();
    let (code, text) = replace(&[&id, &name, &peers, "--yes"], &url);
    assert!(code == Some(1) && text.contains("quorum"), "{text}");
    cluster.member_mut(1).start().unwrap();
    cluster.wait_member_ready(1, READY_WAIT).await.unwrap();

    // A preview changes nothing.
    let preview = async || {
        let (code, text) = replace(&[&id, &name, &peers], &url);
        (code == Some(0) && text.contains("as a learner") && text.contains("nothing was changed"))
            .then_some(())
            .ok_or(text)
    };
    // The member that came back may take a moment to be seen.
    until(READY_WAIT, preview).await.unwrap();
    assert_eq!(member_names(&client).await.len(), 3);

    let arguments = [id.clone(), name, peers, "--yes".to_owned()];
    let asked = url.clone();
    let command = std::thread::spawn(move || {
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        replace(&arguments, &asked)
    });
    // The dead one goes first, then the learner is there, without a name.
    until(READY_WAIT, || async {
        let names = member_names(&client).await;
        if names.len() == 3 && names.contains(&String::new()) { Ok(()) } else { Err(names) }
    })
    .await
    .expect("the learner is added");
    cluster.member_mut(joining).start().unwrap();
    let (code, text) = tokio::task::spawn_blocking(move || command.join().unwrap()).await.unwrap();
    assert_eq!(code, Some(0), "{text}");
    for part in ["added learner", "--initial-cluster-state=existing", "promoted", "removed"] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
    let members = members(&client).await;
    let mut names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["m1", "m2", "m4"]);
    assert!(members.iter().all(|member| !member.is_learner));
    let new = Client::lazy(&cluster.member(joining).client_url());
    assert_eq!(get(&new, "k").await.unwrap(), "v");

    // One that is well goes last: a learner first, and never fewer voters than before.
    let leaving = Client::lazy(&cluster.member(1).client_url()).status().await.unwrap();
    let leaving = format!("{:x}", leaving.header.unwrap().member_id);
    let joining = cluster.prepare_joining().unwrap();
    let arguments = [
        leaving,
        format!("--name={}", cluster.member(joining).name()),
        format!("--peer-urls={}", cluster.member(joining).peer_url()),
        "--yes".to_owned(),
    ];
    let asked = url.clone();
    let command = std::thread::spawn(move || {
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        replace(&arguments, &asked)
    });
    until(READY_WAIT, || async {
        match member_names(&client).await.len() {
            4 => Ok(()),
            count => Err(count),
        }
    })
    .await
    .expect("the learner is added beside all three");
    cluster.member_mut(joining).start().unwrap();
    let (code, text) = tokio::task::spawn_blocking(move || command.join().unwrap()).await.unwrap();
    assert_eq!(code, Some(0), "{text}");
    assert!(text.find("promoted") < text.find("removed "), "{text}");
    let mut names = member_names(&client).await;
    names.sort_unstable();
    assert_eq!(names, ["m1", "m4", "m5"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_member_is_replaced_over_tls_by_a_user_who_may() {
    let etcdctl = Program::Etcdctl.require();
    let files = tempfile::tempdir().unwrap();
    let authority = Authority::new("tests");
    let ca = write(files.path(), "ca.pem", &authority.pem());
    let server = authority.issue(Subject::local("server")).write(files.path(), "server");
    let operator = authority.issue(Subject { name: "operator", hosts: &[], expired: false });
    let operator = operator.write(files.path(), "operator");
    let ca_flag = |name: &str| format!("--{name}={}", ca.display());
    let mut flags = vec![ca_flag("trusted-ca-file"), ca_flag("peer-trusted-ca-file")];
    flags.extend(["--client-cert-auth".to_owned(), "--peer-client-cert-auth".to_owned()]);
    flags.extend(server.flags("", "-file"));
    flags.extend(server.flags("peer-", "-file"));
    let options = Options::new(Kind::Keelson, 3).quick().secure().flag("--log-level=error").flag_all(&flags);
    let mut cluster = Cluster::launch(options).expect("three members start");
    let url = cluster.member(0).client_url();
    let tls: Vec<String> = [ca_flag("cacert")].into_iter().chain(operator.flags("", "")).collect();
    let as_root = [tls.clone(), vec!["--user=root:secret".to_owned()]].concat();
    let shell = Shell::new(etcdctl, url.clone());
    let etcdctl = |access: &[String], words: &[&str]| {
        let words: Vec<&str> = access.iter().map(String::as_str).chain(words.iter().copied()).collect();
        let (code, out, err) = shell.quiet(&words, "");
        if code == Some(0) { Ok(out) } else { Err(out + &err) }
    };
    // All three, not just a quorum: one of them is killed below, and is found by its name.
    until(READY_WAIT, || async {
        let listed = etcdctl(&tls, &["member", "list"])?;
        if listed.matches(", started, ").count() == 3 { Ok(()) } else { Err(listed) }
    })
    .await
    .expect("three members are up");
    etcdctl(&tls, &["user", "add", "root:secret"]).unwrap();
    etcdctl(&tls, &["user", "add", "alice:secret"]).unwrap();
    etcdctl(&tls, &["user", "grant-role", "root", "root"]).unwrap();
    etcdctl(&tls, &["auth", "enable"]).unwrap();

    let listed = etcdctl(&as_root, &["member", "list"]).unwrap();
    let gone = format!(", {}, ", cluster.member(2).name());
    let id = listed.lines().find_map(|line| line.contains(&gone).then(|| line.split(',').next()).flatten());
    let id = id.expect("it is listed").to_owned();
    cluster.member_mut(2).kill();
    let joining = cluster.prepare_joining().unwrap();
    let asked = |access: &[String]| {
        let own = [
            id.clone(),
            format!("--name={}", cluster.member(joining).name()),
            format!("--peer-urls={}", cluster.member(joining).peer_url()),
            "--yes".to_owned(),
        ];
        own.into_iter().chain(access.iter().cloned()).collect::<Vec<String>>()
    };
    let command = |arguments: Vec<String>, url: &str| {
        let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
        replace(&words, url)
    };
    let by_alice = [tls.clone(), vec!["--user=alice:secret".to_owned()]].concat();
    for (access, problem) in
        [(&[][..], "check --cacert"), (&tls, "user name not found"), (&by_alice, "permission denied")]
    {
        let (code, text) = command(asked(access), &url);
        assert!(code == Some(1) && text.contains(problem), "{problem}: {text}");
    }

    let (arguments, endpoint) = (asked(&as_root), url.clone());
    let running = std::thread::spawn(move || command(arguments, &endpoint));
    let peer = cluster.member(joining).peer_url();
    until(READY_WAIT, || async {
        let listed = etcdctl(&as_root, &["member", "list"])?;
        if listed.contains(&peer) { Ok(()) } else { Err(listed) }
    })
    .await
    .expect("the learner is added");
    cluster.member_mut(joining).start().unwrap();
    let (code, text) = tokio::task::spawn_blocking(move || running.join().unwrap()).await.unwrap();
    assert_eq!(code, Some(0), "{text}");
    let listed = etcdctl(&as_root, &["member", "list"]).unwrap();
    assert!(
        !listed.contains(&id) && listed.contains("started, m4") && !listed.contains(", true"),
        "{listed}"
    );
}
