//! `keelson history`.

use super::print;
use super::session::ScopeArgs;
use keelson_machinery::tree::text;
use keelson_stdx::failure::Result;

#[derive(clap::Args)]
pub struct HistoryArgs {
    /// KIND or KIND/NAME, such as deploy/web. The object may have been deleted
    object: Option<String>,
    /// Show only changes after this time, or within a duration such as 1h or 2d
    #[arg(long, value_name = "TIME", default_value = "", hide_default_value = true)]
    since: String,
    /// Show only changes by this user
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    user: String,
    /// Types of change to show: all, or any of edits, controllers, status and events (default: edits and events; if
    /// you name a kind or --user, controllers too)
    #[arg(long, value_name = "SORTS", default_value = "", hide_default_value = true)]
    show: String,
    /// Print the diff of each change
    #[arg(long)]
    diff: bool,
    /// Print the diff from this version of the object to the newest one, or to the version in --to
    #[arg(long, value_name = "REVISION", requires = "object")]
    from: Option<u64>,
    /// Print the diff to this version from the previous one, or from the version in --from
    #[arg(long, value_name = "REVISION", requires = "object")]
    to: Option<u64>,
    /// Show at most this many of the newest changes
    #[arg(long, value_name = "COUNT", default_value = "500")]
    limit: std::num::NonZeroUsize,
    #[command(flatten)]
    scope: ScopeArgs,
}

pub async fn run(args: &HistoryArgs) -> Result<()> {
    let object = args.object.as_deref().unwrap_or_default();
    let (kind, name) = object.split_once('/').unwrap_or((object, ""));
    let session = args.scope.connect(!name.is_empty())?;
    let [from, to] =
        [args.from, args.to].map(|revision| revision.map_or(String::new(), |revision| revision.to_string()));
    let parameters = [
        ("kind", kind),
        ("name", name),
        ("since", &args.since),
        ("user", &args.user),
        ("show", &args.show),
        ("from", &from),
        ("to", &to),
        ("content", &args.diff.to_string()),
    ];
    let list = session.list_in_scope("changes", &parameters, args.limit.get()).await?;
    if list["metadata"]["continue"].is_string() {
        print::warning("there are older changes: raise --limit, or name an object");
    }
    session.show(&list, "No changes found.", |changes| {
        if !args.diff && args.from.or(args.to).is_none() {
            return print::items("changes", changes.iter().rev());
        }
        for change in changes.iter().rev() {
            let [time, user, summary] = ["time", "user", "summary"].map(|field| text(&change[field]));
            let about = format!(
                "{}/{}",
                text(&change["object"]["kind"]).to_lowercase(),
                text(&change["object"]["name"])
            );
            if change["action"] == "event" || change["diff"] == "" {
                print::line(&format!("# {time} {about} {summary}"));
            } else {
                print::line(&format!("--- {about} {}", change["previousRevision"]));
                print::line(&format!("+++ {about} {} {time} {user}", change["revision"]));
                text(&change["diff"]).lines().for_each(print::line);
            }
        }
    });
    Ok(())
}
