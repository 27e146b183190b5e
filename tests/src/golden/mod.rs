//! Command line programs that say on Keelson what a real kube-apiserver made them say.
//!
//! A [`Suite`] holds commands by scenes, the recorded answers of each generation of a program, and what is known to differ.
//!
//! # Invariants
//! - Answers are only ever recorded from the real server.
//! - A command that agrees and is listed as different fails.

mod differences;
pub mod mask;
mod scenes;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use crate::control_plane::ControlPlane;
use crate::environment::{switch, tests_folder};
use crate::kubernetes::RealApiServer;
use crate::peers::Program;

use differences::Differences;
use scenes::{Exchange, Scene};
use session::Session;

#[derive(Debug)]
pub struct Suite {
    /// Its folder in `tests/tests`.
    pub name: &'static str,
    /// So many commands are the least that says something about a generation.
    pub commands_min: usize,
    /// Writes what the commands need beside the files of the suite into their folder.
    pub prepare: fn(&Path),
    /// The generations run at once, and share the file of differences.
    pub alone: Mutex<()>,
}

impl Suite {
    /// Holds one generation of a program to what it said on the real server. `programs` are what the commands call, by names.
    ///
    /// `KEELSON_TEST_RECORD=1` asks the real server and writes the answers; `KEELSON_TEST_LIST=1` makes the list of differences
    /// true: read what it adds.
    ///
    /// # Panics
    /// If an answer is another than recorded and not listed, or listed and not another.
    pub fn hold(&self, generation: &str, programs: &[(&'static str, Program)]) {
        let programs: Vec<_> = programs.iter().map(|(name, program)| (*name, program.require())).collect();
        let scenes = scenes::commands(&self.read("commands.txt"));
        let answers = format!("answers/{generation}.txt");
        let open = |access| Session::new(&programs, &self.file("files"), self.prepare, access);
        if switch("KEELSON_TEST_RECORD") {
            let real = RealApiServer::start(&[]);
            let said = play(&scenes, &open(&real.access()));
            std::fs::write(self.file(&answers), scenes::show(&said)).expect("the answers are written");
            return;
        }
        let keelson = ControlPlane::start();
        let said = play(&scenes, &open(&keelson.access()));
        self.compare(generation, &scenes::recorded(&self.read(&answers)), &said);
    }

    /// A file of this suite.
    fn file(&self, name: &str) -> PathBuf {
        tests_folder().join("tests").join(self.name).join(name)
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Every answer is as recorded, or listed as different.
    fn compare(&self, generation: &str, recorded: &[Scene<Exchange>], said: &[Scene<Exchange>]) {
        let (recorded, said) = (named(recorded), named(said));
        let names =
            |steps: &[(String, &Exchange)]| steps.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>();
        assert_eq!(names(&recorded), names(&said), "the commands have changed: record the answers again");
        let pairs = recorded.iter().zip(&said).filter(|((_, wanted), (_, found))| wanted != found);
        let different: BTreeMap<String, String> =
            pairs.map(|((name, wanted), (_, found))| (name.clone(), wanted.difference(found))).collect();
        let differences = self.differences(generation, &different.keys().cloned().collect());
        let known = differences.of(generation);
        let name = self.name;
        println!("{name} {generation}: {} commands, {} listed as different", said.len(), known.len());
        assert!(said.len() >= self.commands_min, "only {} commands", said.len());
        let new = different.iter().filter(|(name, _)| !known.contains_key(name.as_str()));
        let mut wrong: Vec<String> = new.map(|(name, difference)| format!("{name}\n{difference}")).collect();
        let equal = known.iter().filter(|(name, _)| !different.contains_key(**name));
        wrong.extend(equal.map(|(name, reason)| format!("{name}\n  agrees, and is listed: {reason}")));
        assert!(
            wrong.is_empty(),
            "{name} {generation}, {} of {}:\n\n{}",
            wrong.len(),
            said.len(),
            wrong.join("\n\n")
        );
    }

    /// The list of differences, made true first if that is wanted.
    fn differences(&self, generation: &str, different: &BTreeSet<String>) -> Differences {
        let _alone = self.alone.lock();
        let mut differences = Differences::read(&self.read("differences.txt"));
        if switch("KEELSON_TEST_LIST") {
            differences.renew(generation, different);
            std::fs::write(self.file("differences.txt"), differences.show()).expect("the list is written");
        }
        differences
    }
}

fn play(scenes: &[Scene<String>], session: &Session) -> Vec<Scene<Exchange>> {
    let play = |scene: &Scene<String>| {
        session.enter(&scene.name);
        let exchanges = scene.steps.iter().map(|command| session.run(command)).collect();
        Scene { name: scene.name.clone(), steps: exchanges }
    };
    scenes.iter().map(play).collect()
}

/// Every exchange behind its name: the scene and the command.
fn named(scenes: &[Scene<Exchange>]) -> Vec<(String, &Exchange)> {
    let named = |scene: &'_ Scene<Exchange>, step: &Exchange| format!("{}: {}", scene.name, step.command);
    scenes.iter().flat_map(|scene| scene.steps.iter().map(move |step| (named(scene, step), step))).collect()
}
