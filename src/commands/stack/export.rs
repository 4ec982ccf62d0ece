//! `skep stack export`: prints or writes a stack as a Compose file, and checks the result.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use skep_action::{
    compose::{ConfigStyle, Export},
    deploy_recorder::DeployOptions,
    plan::{Rotation, StackPlan},
};
use skep_base::text::name_list;
use skep_cluster::grant::ClusterNo;
use skep_session::{Needs, StackRequest, direct::DirectSession, read_stack, terminal::ExitSignals};

use super::CLEAR_TEXT_NOTICE;
use crate::shared::disclosure::Output;
use crate::{
    CommandContext,
    shared::output::{print, print_notices, write_new_file},
};

const COMPOSE_FILE: &str = "compose.yml";

/// Exports the stack `name` to standard output or to `dir`. Returns the exit code.
pub(super) async fn run(cx: &CommandContext<'_>, name: &str, dir: Option<&Path>) -> Result<u8> {
    let mut session = cx.open(Needs::specs()).await?;
    let source = read_stack(&session.manager(), name).await?;
    let style = if dir.is_some() { ConfigStyle::Files } else { ConfigStyle::External };
    let export = source.export(style);
    let mut deploy = DeployOptions::from_text(name, export.text.clone());
    let mut notices = Vec::new();
    if let Some(dir) = dir {
        let paths = write_files(dir, &export)?;
        notices.extend(paths.iter().map(|path| format!("wrote {}", path.display())));
        deploy = DeployOptions {
            stack: name.into(),
            files: vec![dir.join(COMPOSE_FILE)],
            ..DeployOptions::default()
        };
    } else {
        print(Output::verbatim(export.text.as_str()))?;
        if !source.export(ConfigStyle::Files).configs.is_empty() {
            notices.push("configs are external. Use -o DIR to export their content.".into());
        }
    }
    if export.text != source.masked().export(style).text {
        notices.push(CLEAR_TEXT_NOTICE.into());
    }
    if !export.secrets.is_empty() {
        notices.push(format!(
            "the content of secrets can't be exported. Keep your own copy of {}.",
            export.secrets.join(", ")
        ));
    }
    notices.extend(export.omissions.iter().map(|omission| format!("not exported: {omission}")));
    print_notices(&notices);

    let mut signals = ExitSignals::new()?;
    let differences = signals.or_exit(differences(&mut session, deploy)).await?;
    print_notices(&match differences {
        Ok(lines) if lines.is_empty() => {
            vec!["verified: deploying this file changes nothing".into()]
        }
        Ok(lines) => {
            lines.iter().map(|line| format!("deploying this file changes {line}")).collect()
        }
        Err(error) => vec![format!("not verified: {error:#}")],
    });
    if !export.misplaced_data.is_empty() {
        let services = name_list(export.misplaced_data.iter().map(String::as_str));
        bail!("the export is incomplete: {services} would start without its data");
    }
    Ok(0)
}

/// Plans a deploy of the export and describes its changes.
async fn differences(session: &mut DirectSession, deploy: DeployOptions) -> Result<Vec<String>> {
    // A tag that has moved in the registry is no fault of the export.
    let deploy = DeployOptions { resolve_image: Some("never".into()), ..deploy };
    let request = StackRequest::Deploy(Box::new(deploy), Rotation::default());
    let recording = request.record(&session.manager()).await?;
    let plan = session.evaluate(|store| StackPlan::new(ClusterNo(0), &recording, store)).await?;
    Ok(plan.export_differences())
}

/// Writes all files of `export`, or none of them. Returns their paths.
fn write_files(dir: &Path, export: &Export) -> Result<Vec<PathBuf>> {
    let mut files = vec![(dir.join(COMPOSE_FILE), export.text.as_bytes())];
    let config_dir = dir.join(Export::CONFIG_DIR);
    files.extend(export.configs.iter().map(|file| (config_dir.join(&file.name), &*file.content)));
    if let Some((path, _)) = files.iter().find(|(path, _)| path.symlink_metadata().is_ok()) {
        bail!("{} already exists. Choose another directory.", path.display());
    }
    let mut written: Vec<PathBuf> = Vec::new();
    for (path, content) in files {
        let parent = path.parent().unwrap_or(dir);
        let result = DirBuilder::new().recursive(true).mode(0o700).create(parent);
        if let Err(error) = result.and_then(|()| write_new_file(&path, content)) {
            written.iter().for_each(|path| drop(std::fs::remove_file(path)));
            return Err(error).with_context(|| format!("cannot write {}", path.display()));
        }
        written.push(path);
    }
    Ok(written)
}
